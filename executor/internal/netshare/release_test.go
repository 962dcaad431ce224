package netshare

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"warden/internal/running/lease"
	"warden/test/testcluster"
)

func TestEndOfLeaseCancelsWritesAtOnce(t *testing.T) {
	for left, want := range map[time.Duration]time.Duration{0: 0, time.Hour: silenceMax} {
		dir := t.TempDir()
		if err := lease.New(lease.Now().Add(left)).Keep(dir); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			done, start := make(chan struct{}), time.Now()
			aborts := mustAbort(done, func() error { return unix.EIO }, dir)
			if took := time.Since(start); !aborts || took != want {
				t.Errorf("mustAbort(a lease with %s left) = %t after %s, want true after %s", left, aborts, took, want)
			}
			close(done)
			time.Sleep(time.Second) // for the last question
		})
	}
}

func TestAwaitWritesWaitsForTheMounter(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	link, mounter, dir := os.NewFile(uintptr(pair[0]), "link"), os.NewFile(uintptr(pair[1]), "mounter"), t.TempDir()
	if err := errors.Join(Follow(link, os.Getpid(), dir), link.Close()); err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := AwaitWrites(ended, dir); !errors.Is(err, context.Canceled) {
		t.Errorf("AwaitWrites(while the mounter lives) = %v, want %v", err, context.Canceled)
	}
	mounter.Close()
	testcluster.Await(t, time.Minute, func() error { return AwaitWrites(ended, dir) })
}

func TestOnlyStalledConnectionsAreReset(t *testing.T) {
	testcluster.Root(t)
	diag, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer diag.Close()
	server, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}) // reads nothing
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", server.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	idle, stalled := dial(), dial()
	testcluster.Await(t, time.Minute, func() error {
		resetStalled(diag, server.Addr().(*net.TCPAddr).AddrPort())
		_ = stalled.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		if _, err := stalled.Write(make([]byte, 1<<20)); !errors.Is(err, unix.ECONNABORTED) {
			return errors.Join(errors.New("the stalled connection is not reset"), err)
		}
		return nil
	})
	if _, err := idle.Write([]byte("x")); err != nil {
		t.Errorf("Write(the idle connection) = %v, want nil", err)
	}
}
