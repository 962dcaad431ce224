package door_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/door"
)

// The kernels at both ends of a long-lived connection give up on a silent peer.
func TestKernelsWatchTheConnection(t *testing.T) {
	w := onLoopback(t, nil)
	for _, name := range []string{warden.DoorNode, warden.DoorPeer, warden.DoorRaft} {
		client, server := w.connect(t, name)
		for end, conn := range map[string]net.Conn{"client": client.NetConn(), "server": door.Raw(server)} {
			probes, timeout := option(t, conn, unix.SOL_SOCKET, unix.SO_KEEPALIVE), option(t, conn, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			if probes != 1 || timeout != 8000 {
				t.Errorf("the %s at %s has SO_KEEPALIVE %d and TCP_USER_TIMEOUT %d, want 1 and 8000", end, name, probes, timeout)
			}
		}
	}
}

func option(t *testing.T, conn net.Conn, level, name int) (value int) {
	t.Helper()
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	failed := raw.Control(func(fd uintptr) { value, err = unix.GetsockoptInt(int(fd), level, name) })
	if err := errors.Join(failed, err); err != nil {
		t.Fatal(err)
	}
	return value
}
