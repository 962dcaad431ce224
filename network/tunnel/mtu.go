package tunnel

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"warden/internal/placing/rootless"
)

// UsualMTU is the MTU of a tunnel over a link of 1500 bytes. On larger links, the devices have a
// larger MTU, and the caller must find out which Paths carry such packets.
const UsualMTU = 1500 - mtuCost

const (
	mtuMax  = 9000 - mtuCost // fits into a jumbo frame
	mtuCost = 80             // the overhead of WireGuard over IPv6, in bytes
	mtuMin  = 1280 - mtuCost // on a smaller link, the host fragments the tunnel's packets

	// routesAsked limits how many routes the process looks up to measure the MTU.
	routesAsked = 64
)

// followMTU gives the devices the MTU that fits the host's routes to its peers. Package rules
// copies the MTU to the devices of tasks.
func (t *Tunnels) followMTU() error {
	if !t.open {
		return nil
	}
	if mtu := t.measure(); mtu != t.mtu {
		t.cfg.Logger.Info("the MTU on the way to other nodes changed", "tunnel_mtu", mtu, "before", t.mtu)
		t.mtu = mtu
	}
	var failed error
	for _, d := range t.devices {
		link, err := netlink.LinkByName(d.name())
		if err != nil || link.Attrs().MTU == t.mtu { // repair reports a missing device
			continue
		}
		if err := setMTU(link, t.mtu); err != nil {
			failed = errors.Join(failed, fmt.Errorf("setting the MTU of %s to %d: %w", d.name(), t.mtu, err))
		}
	}
	return failed
}

// setMTU sets the MTU of a device, and then turns IPv6 off on it. The order matters: when the MTU
// rises to 1280 or more, the kernel resets the device's IPv6 settings to their defaults.
func setMTU(link netlink.Link, mtu int) error {
	err := netlink.LinkSetMTU(link, mtu)
	// The file is missing below an MTU of 1280, and in a kernel without IPv6.
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+link.Attrs().Name+"/disable_ipv6", []byte("1"), 0)
	return err
}

// measure returns the MTU that the host's routes allow. It returns the present MTU if the host has
// no route to any peer.
func (t *Tunnels) measure() int {
	var sizes []int
	for _, to := range t.samples() {
		if mtu := routeMTU(to); mtu > 0 {
			sizes = append(sizes, min(max(mtu-mtuCost, mtuMin), mtuMax))
		}
	}
	if len(sizes) == 0 {
		return t.mtu
	}
	return deviceMTU(sizes)
}

// deviceMTU returns the smallest size if it is below UsualMTU, and otherwise the largest. Larger
// packets use only paths that have passed a probe.
func deviceMTU(sizes []int) int {
	if least := slices.Min(sizes); least < UsualMTU {
		return least
	}
	return slices.Max(sizes)
}

// samples returns one peer address per subnet, and at most routesAsked addresses. The choice is
// deterministic, so that the MTU does not change by chance.
func (t *Tunnels) samples() []netip.Addr {
	lowest := map[netip.Prefix]netip.Addr{}
	for _, p := range t.peers {
		at := t.usualAddress(p)
		if !at.IsValid() || p.GetNumber() == rootless.PeerNumber {
			continue
		}
		bits := 64
		if at.Is4() {
			bits = 24
		}
		subnet := netip.PrefixFrom(at, bits).Masked()
		if other, ok := lowest[subnet]; !ok || at.Less(other) {
			lowest[subnet] = at
		}
	}
	all := slices.SortedFunc(maps.Values(lowest), netip.Addr.Compare)
	return all[:min(len(all), routesAsked)]
}

// routeMTU returns the MTU that is configured on the route to an address or on that route's device,
// or 0 if there is no route. It ignores path MTUs that the kernel has learned from ICMP; see
// steadyBind.
func routeMTU(to netip.Addr) int {
	routes, err := netlink.RouteGet(to.AsSlice())
	if err != nil || len(routes) == 0 {
		return 0
	}
	link, err := netlink.LinkByIndex(routes[0].LinkIndex)
	// Ignore Warden's own devices, because their MTU depends on this measurement.
	if err != nil || strings.HasPrefix(link.Attrs().Name, "wd") {
		return 0
	}
	mtu := link.Attrs().MTU
	routes, err = netlink.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{FIBMatch: true})
	if err == nil && len(routes) > 0 && routes[0].MTU > 0 {
		mtu = min(mtu, routes[0].MTU)
	}
	return mtu
}
