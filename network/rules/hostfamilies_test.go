package rules

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"warden/api"
	"warden/internal/network/families"
	"warden/test/wire"
)

func familiesIn(t *testing.T, netns string) (f *api.HostFamilies) {
	within(t, netns, func() (err error) {
		f, err = HostFamilies()
		return err
	})
	return f
}

// devicePair returns the commands that add a device and its other end.
func devicePair(name string) string {
	return strings.ReplaceAll("link add X type veth peer name Xp\nlink set X up\nlink set Xp up\n", "X", name)
}

func TestHostFamiliesRoutes(t *testing.T) {
	wire.NeedRoot(t)
	host := wire.Space(t)
	ipBatch(t, host, devicePair("eth0")+devicePair("vpn0")+devicePair("wdx0")+"addr add 192.0.2.1/24 dev eth0")
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		vpn := netlink.NewRule()
		vpn.Family, vpn.Table = family, 9
		within(t, host, func() error { return netlink.RuleAdd(vpn) })
	}
	for _, step := range []struct {
		what, commands string
		want4, want6   bool
	}{
		{"routes into Warden's device", "route add default dev wdx0 metric 9000\nroute add ::/0 dev wdx0 metric 9000", false, false},
		{"an IPv4 gateway", "route add default via 192.0.2.254", true, false},
		{"a router, but only a link-local address", "addr add fe80::7/64 dev eth0 nodad\nroute add ::/0 via fe80::1 dev eth0", true, false},
		{"an address of Warden", "addr add fd77:6172:6465:6e01::2/128 dev wdx0 nodad", true, false},
		{"a global address", "addr add 2001:db8::7/64 dev eth0 nodad", true, true},
		{"the routers left", "route del default via 192.0.2.254\nroute del ::/0 via fe80::1 dev eth0", false, false},
		{"routes in the table of a VPN", "route add default dev vpn0 table 9\nroute add ::/0 dev vpn0 table 9", true, true},
		{"a rule that refuses", "rule add to 0.0.0.0/0 prohibit priority 5", false, true},
	} {
		ipBatch(t, host, step.commands)
		if got := familiesIn(t, host); got.RoutesIpv4 != step.want4 || got.RoutesIpv6 != step.want6 {
			t.Errorf("HostFamilies() after %s = %v, want IPv4 %t and IPv6 %t", step.what, got, step.want4, step.want6)
		}
	}
}

func TestHostFamiliesAddresses(t *testing.T) {
	wire.NeedRoot(t)
	host := wire.Space(t)
	ipBatch(t, host, devicePair("eth0")+devicePair("wdf0")+"addr add 2001:db8:9::1/64 dev wdf0 nodad")
	within(t, host, func() error { return setAll(sysctl{"ipv6/conf/eth0/use_tempaddr", 2}) })
	ipBatch(t, host, "addr add fd00::1/64 dev eth0 nodad\naddr add 2001:db8::1/64 dev eth0 nodad mngtmpaddr")
	got := familiesIn(t, host).Ipv6Ips
	if len(got) != 3 || !slices.Equal(got[:2], []string{"2001:db8::1", "fd00::1"}) {
		t.Errorf("HostFamilies() has the addresses %v, want the two stable ones of eth0, and then a temporary one", got)
	}
	for i := range families.IPsMax {
		ipBatch(t, host, fmt.Sprintf("addr add fd01::%x/64 dev eth0 nodad", i+1))
	}
	if many := familiesIn(t, host).Ipv6Ips; len(many) != families.IPsMax || slices.Contains(many, got[len(got)-1]) {
		t.Errorf("HostFamilies() has the addresses %v, want %d stable ones", many, families.IPsMax)
	}
}
