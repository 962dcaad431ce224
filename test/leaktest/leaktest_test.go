package leaktest

import (
	"io"
	"net"
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { Main(m) }

// runner is a testing.M whose only test is this function.
type runner func()

func (r runner) Run() int { r(); return 0 }

// A leak is reported, but a resource that is only released late is not.
func TestLeaks(t *testing.T) {
	open, err := files()
	if err != nil {
		t.Fatal(err)
	}
	before := state{open, []goleak.Option{goleak.IgnoreCurrent()}}
	check := func(when, want string) {
		t.Helper()
		if err := before.await(time.Millisecond); want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", when, err, want)
		}
	}
	check("nothing left", "")

	f, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	check("an open file", "files are left open")
	f.Close()
	check("a closed file", "")

	end, ended := make(chan struct{}), make(chan struct{})
	go func() { <-end; close(ended) }()
	check("a goroutine", "goroutines are left")
	late := time.AfterFunc(50*time.Millisecond, func() { close(end) })
	defer late.Stop()
	if err := before.await(patience); err != nil {
		t.Errorf("a goroutine that ends late: %v", err)
	}
	<-ended
}

// Run fails if the tests pass but leak.
func TestRun(t *testing.T) {
	if code := run(runner(func() {}), patience, nil); code != 0 {
		t.Errorf("a run that leaves nothing = %d", code)
	}
	var left *os.File
	if code := run(runner(func() { left, _ = os.Open(os.DevNull) }), time.Millisecond, nil); code == 0 {
		t.Error("a run that leaves a file open = 0")
	}
	left.Close()
}

// TestPipes: a pipe that a test leaves is a leak, and a pipe that Go keeps for splice is not.
func TestPipes(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection would empty Go's pool.
	relay := func() {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		client, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		client.Close()
		server, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		if _, err := io.Copy(server, server); err != nil {
			t.Fatal(err)
		}
	}
	if code := run(runner(relay), time.Millisecond, nil); code != 0 {
		t.Errorf("a run that copies between sockets = %d, want 0", code)
	}
	var r, w *os.File
	if code := run(runner(func() { r, w, _ = os.Pipe() }), time.Millisecond, nil); code == 0 {
		t.Error("a run that leaves a pipe open = 0, want 1")
	}
	r.Close()
	w.Close()
}
