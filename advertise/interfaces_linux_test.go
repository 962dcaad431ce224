package advertise_test

import (
	"errors"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/advertise"
	"warden/internal/thread"
)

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
