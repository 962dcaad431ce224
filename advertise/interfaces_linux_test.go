package advertise_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/advertise"
	"warden/internal/thread"
)

func TestInterfaces(t *testing.T) {
	var all []advertise.Interface
	err := thread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		up := func(name string) netlink.LinkAttrs { return netlink.LinkAttrs{Name: name, Flags: net.FlagUp} }
		pair, bridge := &netlink.Veth{LinkAttrs: up("eth0"), PeerName: "down0"}, &netlink.Bridge{LinkAttrs: up("br0")}
		ip := func(text string) *net.IPNet { return netlink.NewIPNet(net.ParseIP(text)) }
		err := errors.Join(netlink.LinkAdd(pair), netlink.LinkAdd(bridge),
			netlink.AddrAdd(pair, &netlink.Addr{IPNet: ip("192.0.2.1"), Peer: ip("192.0.2.2")}),
			netlink.AddrAdd(pair, &netlink.Addr{IPNet: ip("2001:db8::1")}),
			netlink.AddrAdd(bridge, &netlink.Addr{IPNet: ip("192.0.2.3")}))
		if err == nil {
			all, err = advertise.Interfaces()
		}
		return err
	})
	if errors.Is(err, unix.EPERM) {
		t.Skip("needs root")
	}
	for i := range all {
		all[i].Addrs = slices.DeleteFunc(all[i].Addrs, netip.Addr.IsLinkLocalUnicast)
	}
	want := fmt.Sprintf("[{eth0 %d [192.0.2.1 2001:db8::1]} {br0 %d [192.0.2.3]}]", advertise.Pair, advertise.Inward)
	if got := fmt.Sprint(all); got != want || err != nil {
		t.Errorf("Interfaces() = %s, %v, want %s", got, err, want)
	}
}

// A manager that has lost its address must not take the address of one of Warden's own devices,
// which only tasks can reach.
func TestOwnDevicesAreNotAdvertised(t *testing.T) {
	h := advertise.Host{Port: "2377"}
	err := thread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		for address, link := range map[string]netlink.Link{
			"192.0.2.9/24":  &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "peer0"},
			"10.192.0.1/32": &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "wdt0ac00002"}, PeerName: "peer1"},
		} {
			ip, _ := netlink.ParseAddr(address)
			if err := errors.Join(netlink.LinkAdd(link), netlink.AddrAdd(link, ip), netlink.LinkSetUp(link)); err != nil {
				return err
			}
		}
		var err error
		h.Interfaces, err = advertise.Interfaces()
		return err
	})
	if errors.Is(err, unix.EPERM) {
		t.Skip("needs root")
	} else if err != nil {
		t.Fatal(err)
	}
	const lost = "10.77.0.11:2377"
	if got, err := h.Follow(lost, advertise.Kept{Own: lost}, advertise.Kept{}); got != "192.0.2.9:2377" {
		t.Errorf("Follow(%s) = %s, %v, want the address of eth0", lost, got, err)
	}
}
