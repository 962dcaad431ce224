package tunnel

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"warden/api"
	"warden/internal/placing/rootless"
	"warden/network"
	"warden/test/testcluster"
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
	after("ip route add "+hosts[1].IP()+" dev eth0 mtu 1400", 1320)
	testcluster.Until(t, "the engine pads no packet beyond the MTU", func() bool { return sealedSize(a, hosts[1], 1320) == 1320+sealCost })
	a.Close()
	a.begin()
	a.state = network.State{}
	tell(hosts, 0)
	after("ip link set eth0 mtu 1300", 1220)
	after("ip link set eth0 down", 1220) // without a route, the MTU stays unchanged
}

// sealedSize sends an IP packet of a size, and returns by how much the sender's counter grows.
func sealedSize(from, to *host, size int) int64 {
	sent := func() int64 {
		from.in(from.newest().look)
		return from.newest().contact(to.newest().key.PublicKey()).sent
	}
	before := sent()
	from.in(func() error {
		c, err := net.Dial("udp4", to.own()+":9")
		if err != nil {
			return err
		}
		defer c.Close()
		const headers = 20 + 8
		_, err = c.Write(make([]byte, size-headers))
		return err
	})
	testcluster.Until(from.t, "the packet is sent", func() bool { return sent() > before })
	return sent() - before
}

func TestAnOrdinaryRouteDoesNotLimitTheOthers(t *testing.T) {
	for want, sizes := range map[int][]int{mtuMax: {UsualMTU, mtuMax}, 1320: {mtuMax, 1320}} {
		if got := deviceMTU(sizes); got != want {
			t.Errorf("deviceMTU(%v) = %d, want %d", sizes, got, want)
		}
	}
}

// No tunnel leads to a manager without root, so a narrow route to it must not lower the MTU.
func TestTheMTUIgnoresNodesWithoutRoot(t *testing.T) {
	tunnels := &Tunnels{peers: map[string]*peer{
		"manager": {NetworkPeer: &api.NetworkPeer{Number: rootless.PeerNumber, Ips: []string{"192.0.2.1"}}},
		"worker":  {NetworkPeer: &api.NetworkPeer{Number: 2, Ips: []string{"192.0.2.2"}}},
	}}
	if got := tunnels.samples(); len(got) != 1 || got[0].String() != "192.0.2.2" {
		t.Errorf("samples() = %v, want only the worker's address", got)
	}
}
