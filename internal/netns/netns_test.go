package netns_test

import (
	"os"
	"testing"

	"warden/internal/netns"
	"warden/test/leaktest"
	"warden/test/wire"
)

func TestMain(m *testing.M) {
	wire.Enter()
	leaktest.Main(m)
}

// Entering other namespaces never moves the main thread, whose namespace /proc/self shows.
func TestProcessStays(t *testing.T) {
	const own = "/proc/self/ns/net"
	before, err := os.Readlink(own)
	if err != nil {
		t.Fatal(err)
	}
	other := wire.Space(t)
	for range 300 { // on whichever thread
		if err := netns.Do(other, func() error {
			if now, err := os.Readlink("/proc/thread-self/ns/net"); err != nil || now == before {
				t.Errorf("Do() calls f in %s, %v, want another namespace", now, err)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	if now, err := os.Readlink(own); err != nil || now != before {
		t.Errorf("after Do() this process is in the namespace %s, %v, want %s", now, err, before)
	}
}
