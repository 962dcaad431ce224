package plane

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"warden/api"
	"warden/test/wire"
)

// unattended returns a reconciler in the tests' own network namespace. It checks the host only when
// the test calls look.
func unattended(t testing.TB) *reconciler {
	t.Helper()
	rc := &reconciler{logger: slog.New(slog.NewTextHandler(t.Output(), nil)), status: newStatus("1"), news: make(chan struct{}),
		attached: map[string]*attached{}, ports: ports{held: map[port][]int{}}}
	if rc.look(); rc.made == nil {
		t.Fatalf("the reconciler cannot work: %s", rc.status.trouble())
	}
	t.Cleanup(func() {
		if rc.made == nil {
			return
		}
		if err := rc.remove(); err != nil {
			t.Error(err)
		}
		rc.made.close()
	})
	return rc
}

// give sends the reconciler the default test settings, after applying change to them.
func give(t testing.TB, rc *reconciler, change func(*api.NetworkSettings)) {
	t.Helper()
	settings := api.Clone(address)
	change(settings)
	if err := rc.take(&api.NetworkSet{Index: rc.state.Index + 1, Settings: settings}); err != nil {
		t.Fatal(err)
	}
}

// TestAnAnnouncedKeyHasAnAddress checks that a new tunnel device has its address before its key is
// announced. Peers move their traffic to the device as soon as they know the key, and with
// rp_filter on, a device without an address drops every packet.
func TestAnAnnouncedKeyHasAnAddress(t *testing.T) {
	for name, isReplaced := range map[string]bool{"in one process": false, "in the next process": true} {
		t.Run(name, func(t *testing.T) {
			wire.NeedRoot(t)
			t.Chdir(t.TempDir())
			rc := unattended(t)
			give(t, rc, func(*api.NetworkSettings) {})
			if err := rc.open(); err != nil {
				t.Fatal(err)
			}
			if isReplaced {
				rc.made.close()
				rc.made = nil
				rc.release()
				rc = unattended(t)
			}
			give(t, rc, func(s *api.NetworkSettings) { s.Epoch = 1 })
			if keys := rc.status.network.GetKeys(); len(keys) != 2 {
				t.Fatalf("the node announces the keys %v, want two", keys)
			}
			link, err := netlink.LinkByName("wdf1")
			if err != nil {
				t.Fatal(err)
			}
			if got, err := netlink.AddrList(link, netlink.FAMILY_V4); len(got) != 1 || got[0].IP.String() != address.GetAddress() {
				t.Errorf("addresses of the new device = %v, %v; want %s", got, err, address.GetAddress())
			}
			if got, err := os.ReadFile("/proc/sys/net/ipv4/conf/wdf1/rp_filter"); strings.TrimSpace(string(got)) != "2" {
				t.Errorf("rp_filter of the new device = %q, %v; want 2", got, err)
			}
		})
	}
}

func TestRestAfter(t *testing.T) {
	for look, want := range map[time.Duration]time.Duration{
		time.Millisecond:       restTime,
		100 * time.Millisecond: 2 * time.Second,
		6 * time.Second:        restMax, // an overloaded host
	} {
		if got := restAfter(look); got != want {
			t.Errorf("restAfter(%s) = %s, want %s", look, got, want)
		}
	}
}
