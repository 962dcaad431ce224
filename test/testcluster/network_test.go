package testcluster_test

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"warden/network/tunnel"
	"warden/test/testcluster"
)

func TestNoDaemonGetsTheNetworkOfTheMachine(t *testing.T) {
	testcluster.Root(t)
	if os.Getenv("WARDEN_TEST_HIDDEN") == "" {
		t.Skip("needs tools/testreport, which holds the lock; `make test-base` runs it")
	}
	lock, err := tunnel.Lock()
	if err == nil {
		lock.Close()
	}
	if !errors.Is(err, unix.EBUSY) {
		t.Errorf("tunnel.Lock() = %v, want %v", err, unix.EBUSY)
	}
}
