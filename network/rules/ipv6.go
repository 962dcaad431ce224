package rules

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/network/ipv6"
)

// This file turns IPv6 on and off for the host's tasks. Both changes fail closed, because the latch
// is in place before a device gets IPv6, and stays until the last device has lost it.

// hostIPv6 is the address of the VXLAN device on every node. A host without another IPv6 address
// needs it to send ICMPv6 errors. It lies outside ipv6.Tasks, so that the rule at lastPriority does
// not give the host's own programs a route.
var hostIPv6 = netip.MustParseAddr("fd77:6172:6465:6e01::2")

// modulesPause is how long a host that lacks the modules for IPv6 waits before it tries them again.
const modulesPause = time.Minute

// ipv6State is what a Host knows about IPv6 on its host.
type ipv6State struct {
	obstacle   api.IPv6Obstacle
	hasModules bool
	tried      time.Time // when the modules were last tried
	// isSettled is true if the devices of tasks agree with filter.hasIPv6. It starts as false,
	// because an earlier process may have left the devices in either state.
	isSettled bool
}

// IPv6Obstacle says why tasks have no IPv6 although the zone allows it.
func (h *Host) IPv6Obstacle() api.IPv6Obstacle {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ipv6.obstacle
}

// TaskIPv6 returns the IPv6 address of an attached task, or the zero address if it has none. Apply,
// Attach and Mend can change the answer.
func (h *Host) TaskIPv6(taskID string) netip.Addr {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.cluster.locals[taskID]
	if l == nil || !l.hasIPv6 {
		return netip.Addr{}
	}
	return ipv6.OfTask(to4(l.address))
}

// findObstacle says why the host cannot give IPv6 to the tasks of a zone that allows it.
func (h *Host) findObstacle() api.IPv6Obstacle {
	if !h.own.ipv6 {
		return api.IPv6Obstacle_IPV6_OBSTACLE_UNSPECIFIED
	}
	var disabled string
	_ = inside(h.cfg.Netns, func() (err error) { // a kernel without IPv6 lacks the setting
		disabled, err = conf6("all", "disable_ipv6", 0).read()
		return err
	})
	switch {
	case disabled != "0":
		return api.IPv6Obstacle_IPV6_OBSTACLE_TURNED_OFF
	case h.mtu < ipv6.MinMTU:
		return api.IPv6Obstacle_IPV6_OBSTACLE_MTU
	}
	if !h.ipv6.hasModules && time.Since(h.ipv6.tried) > modulesPause {
		h.ipv6.hasModules, h.ipv6.tried = hasModulesForIPv6(), time.Now()
	}
	if !h.ipv6.hasModules {
		return api.IPv6Obstacle_IPV6_OBSTACLE_MODULES
	}
	return api.IPv6Obstacle_IPV6_OBSTACLE_UNSPECIFIED
}

// missesIPv6Change reports whether root has turned IPv6 on or off since followIPv6 last ran.
func (h *Host) missesIPv6Change() bool { return h.findObstacle() != h.ipv6.obstacle }

// followIPv6 decides whether tasks have IPv6. After a change, the whole state must be loaded.
func (h *Host) followIPv6() error {
	h.ipv6.obstacle = h.findObstacle()
	isOn := h.own.ipv6 && h.ipv6.obstacle == api.IPv6Obstacle_IPV6_OBSTACLE_UNSPECIFIED
	h.routes.switchIPv6(isOn)
	if isOn != h.filter.hasIPv6 {
		h.filter.hasIPv6, h.ipv6.isSettled = isOn, false
		h.isLoaded, h.elements.isNew = false, true
		h.elements.settle()
	}
	switch {
	case !isOn:
		return h.unforwardIPv6()
	case !h.ipv6.isSettled:
		return h.policy()
	}
	return nil
}

// switchTasks turns IPv6 on or off at the devices of running tasks, if that is still due.
func (h *Host) switchTasks() error {
	if h.ipv6.isSettled {
		return nil
	}
	return h.mendTasks(context.Background())
}

// quietIPv6 returns the settings that turn IPv6 on for a device, without a link-local address and
// without router advertisements.
func quietIPv6(device string) []sysctl {
	return []sysctl{conf6(device, "addr_gen_mode", 1), conf6(device, "accept_ra", 0), conf6(device, "disable_ipv6", 0)}
}

// addHostIPv6 gives a device the address hostIPv6, unless it has it: each write would wake all
// programs that watch addresses. The address is deprecated, so the host prefers any other source.
func (h *Host) addHostIPv6(link netlink.Link) error {
	const forever = 1<<32 - 1
	address := &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(hostIPv6, 128)), Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE, ValidLft: forever}
	return ignore(h.rt.AddrAdd(link, address), unix.EEXIST)
}

// hasHostIPv6 reports whether the VXLAN device has the address hostIPv6.
func (h *Host) hasHostIPv6() bool {
	link, err := h.rt.LinkByName(passing)
	if err != nil {
		return false
	}
	all, _ := h.rt.AddrList(link, netlink.FAMILY_V6) // fails on a kernel without IPv6
	return slices.ContainsFunc(all, func(a netlink.Addr) bool { return a.IP.Equal(hostIPv6.AsSlice()) })
}

// givesIPv6 reports whether a task is meant to have an IPv6 address.
func (h *Host) givesIPv6(l *local) bool {
	return h.filter.hasIPv6 && h.taskMTU(l) >= ipv6.MinMTU && ipv6.DisabledBy(l.Sysctls) == ""
}

// switchTaskEnd turns IPv6 on or off at the task's end of its veth pair. The calling thread and rt
// must be in the task's namespace. It leaves the loopback device alone, because a running program
// may not expect localhost to lead to ::1.
func (h *Host) switchTaskEnd(rt *netlink.Handle, l *local, link netlink.Link) error {
	if h.givesIPv6(l) {
		return l.setDefaults(quietIPv6(taskEnd)...)
	}
	if l.hasIPv6 { // the task's spec may keep IPv6 on
		address, route := h.taskIPv6(l, link)
		_ = errors.Join(rt.RouteDel(route), rt.AddrDel(link, address))
		l.hasIPv6 = false
	}
	return l.setDefaults(conf6(taskEnd, "disable_ipv6", 1))
}

// addTaskIPv6 gives a task its IPv6 address and default route, if it is meant to have them. It
// returns no error, because a task that has broken IPv6 on its own device must still get IPv4. Mend
// tries again.
func (h *Host) addTaskIPv6(rt *netlink.Handle, l *local, link netlink.Link) {
	if !h.givesIPv6(l) {
		return
	}
	address, route := h.taskIPv6(l, link)
	next := permanent(link.Attrs().Index, v6.nextHop(netip.AddrFrom4(gateway)), hostMAC)
	l.hasIPv6 = errors.Join(rt.AddrReplace(link, address), rt.NeighSet(next), rt.RouteReplace(route)) == nil
}

// taskIPv6 returns the IPv6 address and the default route of a task. Nothing probes the paths out
// of the cluster, so the route has no large MTU unless the operator has chosen one.
func (h *Host) taskIPv6(l *local, link netlink.Link) (*netlink.Addr, *netlink.Route) {
	address := &netlink.Addr{IPNet: ipNet(ipv6.Embed(ipv6.Tasks, single(l.address))), Flags: unix.IFA_F_NODAD}
	route := &netlink.Route{LinkIndex: link.Attrs().Index, Gw: v6.nextHop(netip.AddrFrom4(gateway)).AsSlice()}
	if l.MTU == 0 && h.mtu > tunnelMTU {
		route.MTU = tunnelMTU
	}
	return address, route
}
