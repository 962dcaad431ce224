package plane

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"warden/internal/chans"
	"warden/test/wire"
)

// linkWithIPv6 adds a device that has an IPv6 address and a route to 2001:db8:1::/48.
func linkWithIPv6(t *testing.T) *netlink.Route {
	t.Helper()
	link := &netlink.Veth{Name: "six0", Flags: net.FlagUp, PeerName: "six1"}
	if err := netlink.LinkAdd(link); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = netlink.LinkDel(link) })
	own, _ := netlink.ParseAddr("2001:db8::1/64")
	_, to, _ := net.ParseCIDR("2001:db8:1::/48")
	route := &netlink.Route{LinkIndex: link.Index, Dst: to}
	for _, err := range []error{wire.AddIPv6(link, own), netlink.RouteAdd(route)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return route
}

func TestACheckWithoutATaskLooksUpTheRoute(t *testing.T) {
	wire.NeedRoot(t)
	t.Chdir(t.TempDir())
	linkWithIPv6(t)
	rc := unattended(t)
	if got := rc.status.network.GetFamilies(); got.GetRoutesIpv6() || len(got.GetIpv6Ips()) != 1 {
		t.Errorf("the report has the families %v, want one address and no default route", got)
	}
	for to, want := range map[string]string{"2001:db8:1::9": "", "2001:db8:2::9": "an IPv6 address and a route", "198.51.100.9": "64:ff9b::c633:6409"} {
		got := rc.check(t.Context(), "", to)
		if (len(got) == 0) != (want == "") || (want != "" && !strings.Contains(got[0].Hint, want)) {
			t.Errorf("check(%s) = %v, want the hint %q", to, got, want)
		}
	}
}

func TestADeletedIPv6RouteIsNoticed(t *testing.T) {
	wire.NeedRoot(t)
	route, changed := linkWithIPv6(t), make(chan struct{}, 1)
	stop, err := watchHost(func() { chans.Notify(changed) })
	defer stop()
	if err == nil {
		err = netlink.RouteDel(route)
	}
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-changed:
	case <-time.After(time.Minute):
		t.Error("watchHost() has not reported the deleted route")
	}
}
