package testcluster

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// slots is the number of tests that may run real clusters at once on this machine. More clusters
// finish no sooner, and their daemons miss heartbeats while they wait for a processor.
var slots = 3 * runtime.NumCPU()

// holders has the names of this process's tests that hold a slot.
var holders sync.Map

// TakeSlot waits until fewer than slots tests run clusters on this machine, in any package. The
// test holds its slot until it ends. Its subtests and further clusters share that slot, and so
// does a copy of the test binary that the test starts.
func TakeSlot(t testing.TB) {
	t.Helper()
	Long(t)
	self, err := os.Executable()
	if parent, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", os.Getppid())); err == nil && parent == self {
		return
	}
	for name := t.Name(); name != ""; name = name[:max(0, strings.LastIndex(name, "/"))] {
		if _, held := holders.Load(name); held {
			return
		}
	}
	// The name lacks "warden", because test/adversary takes such sockets for the product's.
	slot, err := takeSlot("@test-cluster-slot", slots)
	if err != nil {
		t.Fatalf("waiting for a slot: %v", err)
	}
	holders.Store(t.Name(), true)
	t.Cleanup(func() {
		holders.Delete(t.Name())
		slot.Close()
	})
}

// takeSlot waits until it can bind one of n abstract sockets. The kernel frees such a socket when
// its process ends, so a killed test leaves no stale lock.
func takeSlot(prefix string, n int) (net.PacketConn, error) {
	for {
		// The pause comes first, so that a test which has waited longer gets a free slot sooner.
		<-time.After(100 * time.Millisecond)
		for i := range n {
			slot, err := net.ListenPacket("unixgram", fmt.Sprintf("%s-%d", prefix, i))
			if !errors.Is(err, syscall.EADDRINUSE) {
				return slot, err
			}
		}
	}
}
