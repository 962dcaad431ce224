package plane

import (
	"errors"
	"net"
	"os"
	"testing"
)

// TestWatchedSocket checks that closing a socket does not count as losing it, and that closing a
// lost socket leaves the file of the successor alone.
func TestWatchedSocket(t *testing.T) {
	t.Chdir(t.TempDir())
	listen := func() *watchedSocket {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socketFile})
		if err != nil {
			t.Fatal(err)
		}
		s, err := watchSocket(l)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	first := listen()
	if err := os.Remove(socketFile); err != nil {
		t.Fatal(err)
	}
	second := listen()
	if !first.isLost() {
		t.Error("a replaced socket does not count as lost")
	}
	if err := first.Close(); err != nil || second.isLost() {
		t.Errorf("Close() of the first socket = %v; the second one is lost: %t", err, second.isLost())
	}
	if err := second.Close(); err != nil || second.isLost() {
		t.Errorf("Close() = %v; the closed socket counts as lost: %t", err, second.isLost())
	}
	if _, err := os.Lstat(socketFile); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket file after Close: %v", err)
	}
}
