package names

import (
	"os"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) {
	Main(os.Args)
	probe.Main(os.Args)
	leaktest.Main(m)
}

// namespace is a network namespace that a test has created. It disappears once its file is closed
// and nothing else uses it.
type namespace struct{ *os.File }

func newNamespace(t testing.TB) namespace {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root makes network namespaces")
	}
	var n namespace
	var err error
	thread(func() {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			n.File, err = os.Open("/proc/thread-self/ns/net")
		}
	})
	if err != nil {
		t.Fatalf("making a network namespace: %v", err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

func (n namespace) path() string { return "/proc/self/fd/" + strconv.Itoa(int(n.Fd())) }

// do calls f in the namespace. Sockets that f opens stay there.
func (n namespace) do(t testing.TB, f func()) {
	t.Helper()
	var err error
	thread(func() {
		if err = unix.Setns(int(n.Fd()), unix.CLONE_NEWNET); err == nil {
			f()
		}
	})
	if err != nil {
		t.Fatalf("entering a network namespace: %v", err)
	}
}

// thread calls f on a dedicated thread, which exits when f returns.
func thread(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		f()
	}()
	<-done
}
