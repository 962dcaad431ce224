package tunnel

import (
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"warden/network"
)

func TestTheMTUFollowsTheHost(t *testing.T) {
	t.Parallel()
	hosts := connected(t, 2)
	a := hosts[0]
	after := func(command string, want int) {
		t.Helper()
		a.run(strings.Fields(command)...)
		a.mend()
		a.in(func() error {
			link, err := netlink.LinkByName(devices[0])
			if err == nil && link.Attrs().MTU != want {
				t.Errorf("MTU after %q = %d, want %d", command, link.Attrs().MTU, want)
			}
			if off, err := os.ReadFile("/proc/sys/net/ipv6/conf/" + devices[0] + "/disable_ipv6"); err == nil && string(off) != "1\n" {
				t.Errorf("IPv6 is on after %q", command)
			}
			return err
		})
	}
	after("ip link set eth0 mtu 1280", 1200)
	after("ip link set eth0 mtu 9000", mtuMax)
	if u, ok := a.newest().engine.(*userspace); ok {
		u.takesLarge = false // as for a process of an earlier release
		after("ip link set eth0 mtu 8000", UsualMTU)
	}
	after("ip route add "+hosts[1].IP()+" dev eth0 mtu 1400", 1320)
	a.Close()
	a.begin()
	a.state = network.State{}
	tell(hosts, 0)
	after("ip link set eth0 mtu 1300", 1220)
	after("ip link set eth0 down", 1220) // without a route, the MTU stays unchanged
}

func TestAnOrdinaryRouteDoesNotLimitTheOthers(t *testing.T) {
	for want, sizes := range map[int][]int{mtuMax: {UsualMTU, mtuMax}, 1320: {mtuMax, 1320}} {
		if got := deviceMTU(sizes); got != want {
			t.Errorf("deviceMTU(%v) = %d, want %d", sizes, got, want)
		}
	}
}
