package rules

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"warden/internal/network/ipv6"
)

// On a host with large links, the devices of tunnels and tasks have an MTU above tunnelMTU. Routes
// then decide which packets may be that large:
//
//   - The host's routes to a node have tunnelMTU until SetPathMTU raises it. Both nodes clamp the
//     segment size of a new TCP connection to their route.
//   - In a task, only TCP to the address pools gets the MTU of the device. A datagram that is too
//     large for the host's route would be lost, and nothing probes the paths out of the cluster.

const (
	tableLarge = 7102 // in a task's namespace: the routes for TCP to the address pools
	// segmentFloor is the smallest segment to which a task's TCP falls back. With the kernel's
	// default, a long outage would leave a connection with segments of 48 bytes.
	segmentFloor = 1024
)

// SetPathMTU sets the size of the largest packet that is known to reach a node through the tunnel.
// 0 means that nothing is known. After an error, Mend retries.
func (h *Host) SetPathMTU(nodeID string, mtu int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, ok := h.peers[nodeID]
	if !ok || p.mtu == mtu {
		return nil
	}
	p.mtu = mtu
	h.peers[nodeID] = p
	h.routeBlocks(p)
	if !h.isLoaded {
		return nil
	}
	return h.update()
}

// SetTaskMTU changes Local.MTU of an attached task. The next call of Mend applies it.
func (h *Host) SetTaskMTU(taskID string, mtu int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.cluster.locals[taskID]; l != nil {
		l.MTU = mtu
	}
}

// PathMTU returns the MTU of the path to a node, or 0 if it is unknown.
func (h *Host) PathMTU(nodeID string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return min(h.peers[nodeID].mtu, h.mtu)
}

// PathMTUs returns the known sizes by node ID, including those that an earlier process set.
func (h *Host) PathMTUs() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]int{}
	for id, p := range h.peers {
		if p.mtu != 0 {
			all[id] = min(p.mtu, h.mtu)
		}
	}
	return all
}

// recoverPathMTUs reads the raised MTUs from the kernel before the routes are rebuilt. If a route
// shrank even for a moment, the tasks that use it would send small packets for ten minutes.
func (h *Host) recoverPathMTUs() error {
	all, err := h.rt.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: tableNodes}, netlink.RT_FILTER_TABLE)
	h.inherited = map[netip.Prefix]int{}
	for _, r := range all {
		if r.MTU > tunnelMTU {
			h.inherited[destinationOf(r)] = r.MTU
		}
	}
	return err
}

// routeMTU returns the MTU of a route of the host, or 0 if the MTU of its device applies.
func (h *Host) routeMTU(to hop) int {
	if h.mtu <= tunnelMTU || !strings.HasPrefix(to.device, tunnels[:3]) {
		return 0
	}
	return min(max(to.mtu, tunnelMTU), h.mtu)
}

// passMTU returns the MTU of the VXLAN device, which all paths share. If IPv6 needs more than the
// tunnels leave, the kernel fragments the largest outer packets.
func (h *Host) passMTU() int {
	mtu := min(h.mtu, tunnelMTU) - passCost
	if h.filter.hasIPv6 {
		return max(mtu, ipv6.MinMTU)
	}
	return mtu
}

// taskMTU returns the MTU of a task's device.
func (h *Host) taskMTU(l *local) int {
	if l.MTU == 0 {
		return h.mtu
	}
	return min(l.MTU, h.mtu)
}

// taskRoutes sets a task's default route, and the routes for its large packets. The calling thread
// and rt must be in the task's namespace.
func (h *Host) taskRoutes(rt *netlink.Handle, l *local, out netlink.Route) error {
	if h.taskMTU(l) <= tunnelMTU {
		return rt.RouteReplace(&out)
	}
	// If a path silently shrinks, TCP falls back to small segments after about 3 s. It needs
	// neither a probe nor the network process for that. Linux before 5.4 has no floor.
	err := l.setDefaults(sysctl{"ipv4/tcp_mtu_probing", 1}, sysctl{"ipv4/tcp_retries1", 2}, sysctl{"ipv4/tcp_mtu_probe_floor", segmentFloor})
	err = ignore(err, fs.ErrNotExist)
	if l.MTU == 0 {
		err = errors.Join(err, h.routeLargeTCP(rt, out))
		out.MTU = tunnelMTU
	}
	return errors.Join(err, rt.RouteReplace(&out))
}

// routeLargeTCP gives a task's TCP its own routes to the address pools. They replace only the
// default route, so that a route that the task adds itself still applies.
func (h *Host) routeLargeTCP(rt *netlink.Handle, out netlink.Route) error {
	for _, pool := range h.routes.pools {
		out.Table, out.Dst = tableLarge, ipNet(pool)
		if err := rt.RouteReplace(&out); err != nil {
			return fmt.Errorf("setting the route to %s: %w", pool, err)
		}
	}
	const priorityMain = 32766 // of the kernel's rule for the main table
	// ip rule add lookup main suppress_prefixlength 0; ip rule add ipproto tcp lookup 7102
	return errors.Join(addTaskRule(priorityMain-2, unix.RT_TABLE_MAIN, nl.NewRtAttr(unix.FRA_SUPPRESS_PREFIXLEN, native(0))),
		addTaskRule(priorityMain-1, tableLarge, nl.NewRtAttr(unix.FRA_IP_PROTO, []byte{unix.IPPROTO_TCP})))
}

// addTaskRule adds a policy rule in the calling thread's namespace, unless the rule exists.
// netlink.RuleAdd would send a protocol in four bytes, about which the kernel logs a warning.
func addTaskRule(priority, table uint32, condition *nl.RtAttr) error {
	r := nl.NewNetlinkRequest(unix.RTM_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK)
	r.AddData(&nl.RtMsg{RtMsg: unix.RtMsg{Family: unix.AF_INET, Type: unix.FR_ACT_TO_TBL}})
	r.AddData(nl.NewRtAttr(unix.FRA_PRIORITY, native(priority)))
	r.AddData(nl.NewRtAttr(unix.FRA_TABLE, native(table)))
	r.AddData(condition)
	if _, err := r.Execute(unix.NETLINK_ROUTE, 0); ignore(err, unix.EEXIST) != nil {
		return fmt.Errorf("adding a policy rule: %w", err)
	}
	return nil
}
