package adversary

import (
	"bufio"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { bed.Main(); leaktest.Main(m) }

// intruderBin returns the path of the intruder, which everybody may execute.
func intruderBin(t testing.TB) string {
	t.Helper()
	return testcluster.Program(t, "test/adversary/intruder")
}

// intruder is one that runs.
type intruder struct {
	cmd   *exec.Cmd
	stdin io.Closer
	lines chan string // of its output; closed at its end
}

// intrude starts one that gives way to everything else. It ends with its standard input, and so
// with this process.
func intrude(t testing.TB, args ...string) *intruder {
	t.Helper()
	cmd := exec.Command("nice", append([]string{"-n", "10", intruderBin(t)}, args...)...)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	in := &intruder{cmd: cmd, stdin: stdin, lines: make(chan string, 1024)}
	read := make(chan struct{})
	go func() { // ends with the program
		defer close(read)
		for s := bufio.NewScanner(out); s.Scan(); {
			in.lines <- s.Text()
		}
		close(in.lines)
	}()
	t.Cleanup(func() {
		stdin.Close()
		timer := time.AfterFunc(10*time.Second, func() { cmd.Process.Kill() })
		defer timer.Stop()
		for range in.lines {
		}
		<-read
		cmd.Wait()
	})
	return in
}

// line returns its next line of output.
func (in *intruder) line(t testing.TB) string {
	t.Helper()
	select {
	case l, ok := <-in.lines:
		if !ok {
			t.Fatal("the intruder ended early")
		}
		return l
	case <-time.After(5 * time.Minute):
		// it has a low priority, and ten thousand calls to make on a machine that may be busy
		t.Fatal("the intruder says nothing")
		return ""
	}
}

// end tells it to end, and returns what it says at last.
func (in *intruder) end(t testing.TB) string {
	t.Helper()
	in.stdin.Close()
	var said []string
	for {
		select {
		case l, ok := <-in.lines:
			if !ok {
				return strings.Join(said, "; ")
			}
			said = append(said, l)
		case <-time.After(time.Minute):
			t.Fatal("the intruder does not end")
		}
	}
}
