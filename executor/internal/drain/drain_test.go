package drain_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/executor/internal/drain"
	"warden/test/leaktest"
	"warden/test/ptytest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

type writer func([]byte)

func (w writer) Write(b []byte) (int, error) { w(b); return len(b), nil }

func pipe(t *testing.T) (ours, program *os.File) {
	t.Helper()
	ours, program, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ours.Close(); program.Close() })
	return ours, program
}

// terminal opens a pseudo-terminal whose reads do not block, as the process executor does.
func terminal(t *testing.T) (ours, program *os.File) {
	t.Helper()
	ours, program = ptytest.Open(t)
	if err := unix.SetNonblock(int(ours.Fd()), true); err != nil {
		t.Fatal(err)
	}
	return ours, program
}

// TestStalledCopy checks that the last output arrives although the copy stalls while the program
// exits. A leftover process that keeps the file open must not hold up finish.
func TestStalledCopy(t *testing.T) {
	for name, open := range map[string]func(*testing.T) (ours, program *os.File){"pipe": pipe, "terminal": terminal} {
		for _, hasLeftover := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, leftover %t", name, hasLeftover), func(t *testing.T) {
				t.Parallel()
				ours, program := open(t)
				var got bytes.Buffer
				stalled := make(chan struct{})
				finish := drain.Copy(writer(func(b []byte) {
					if got.Len() == 0 {
						close(stalled)
						<-time.After(300 * time.Millisecond)
					}
					got.Write(b)
				}), ours)
				last := strings.Repeat("x", 6000)
				fmt.Fprint(program, "first")
				<-stalled
				fmt.Fprint(program, last)
				if !hasLeftover {
					program.Close()
				}
				finish()
				if want := "first" + last; got.String() != want {
					t.Errorf("copied %d bytes, want %d", got.Len(), len(want))
				}
			})
		}
	}
}

// TestEndlessOutput checks that finish returns although the pipe never becomes empty.
func TestEndlessOutput(t *testing.T) {
	ours, program := pipe(t)
	fmt.Fprint(program, strings.Repeat("x", 1000))
	copied := 0
	drain.Copy(writer(func(b []byte) {
		copied += len(b)
		_, _ = program.Write(b)
	}), ours)()
	if copied < 1<<20 {
		t.Errorf("copied %d bytes, want at least the 1 MiB that a pipe can hold", copied)
	}
}
