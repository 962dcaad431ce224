package rules

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netdump"
)

// look finds the host's own routes that overlap the address pools, and gives them precedence over
// the routes for whole pools. The host thus still reaches everything that it reached before, except
// addresses that the cluster actually uses. A host may have very many routes, so look limits itself
// to 1 % of the time.
func (h *Host) look() error {
	begun := time.Now()
	if begun.Before(h.nextLook) {
		return nil
	}
	foreign, err := netdump.Whole(h.overlaps)
	if err != nil {
		return fmt.Errorf("listing the host's routes: %w", err)
	}
	for _, p := range h.foreign {
		if h.routes.isLeft(p) {
			h.routes.del(route{tableNodes, p})
		}
	}
	h.foreign = foreign
	for _, pool := range h.routes.pools {
		// Packets for unused addresses take this route, and are refused; see the function nowhere.
		h.routes.put(route{tableNodes, pool}, hop{device: passing})
	}
	for _, p := range h.foreign {
		if _, used := h.routes.has[route{tableNodes, p}]; !used || slices.Contains(h.routes.pools, p) {
			h.routes.put(route{tableNodes, p}, hop{})
		}
	}
	h.nextLook = time.Now().Add(part * time.Since(begun))
	return nil
}

// isLeft reports whether the prefix has a throw route, which defers to the host's own routes.
func (r *routes) isLeft(p netip.Prefix) bool {
	h, ok := r.has[route{tableNodes, p}]
	return ok && h == hop{}
}

// overlaps returns the parts of the pools that the host's own routes cover, the widest first. It
// considers the main table and the tables whose rules Warden overtakes, and ignores default routes.
// The caller must repeat the call if the kernel interrupts a list.
func (h *Host) overlaps() ([]netip.Prefix, error) {
	rules, err := h.rt.Handle.RuleList(netlink.FAMILY_V4)
	if err != nil {
		return nil, err
	}
	tables := map[int]bool{unix.RT_TABLE_MAIN: true}
	for _, r := range overtaken(rules) {
		tables[r.Table] = true
	}
	found := map[netip.Prefix]bool{}
	anyTable := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	err = h.rt.RouteListFilteredIter(netlink.FAMILY_V4, anyTable, netlink.RT_FILTER_TABLE, func(r netlink.Route) (goOn bool) {
		p := destinationOf(r)
		if !tables[r.Table] || r.Type == unix.RTN_THROW || r.Protocol == protocolOurs || p == everywhere {
			return true
		}
		for _, pool := range h.routes.pools {
			switch {
			case !pool.Overlaps(p):
			case p.Bits() < pool.Bits():
				found[pool] = true
			default:
				found[p] = true
			}
		}
		return true
	})
	widestFirst := func(a, b netip.Prefix) int { return cmp.Or(a.Bits()-b.Bits(), a.Addr().Compare(b.Addr())) }
	return slices.SortedFunc(maps.Keys(found), widestFirst), err
}

// overlapsNamed is how many overlaps get a finding. Managers cut a node's list of findings, so the
// many routes of a VPN could otherwise hide a broken tunnel.
const overlapsNamed = 4

// overlapFindings names the widest overlaps, and says if there are more. It leaves out their count,
// because managers store each change of a finding.
func (h *Host) overlapFindings() (all []*api.NetworkFinding) {
	for _, p := range h.foreign[:min(len(h.foreign), overlapsNamed)] {
		all = append(all, &api.NetworkFinding{
			Class: api.FindingPool,
			Text: fmt.Sprintf("a route of this host overlaps an address pool or the subnet of a network: %s. "+
				"Tasks on this node cannot reach the hosts behind this route. "+
				"The node itself cannot reach those whose addresses the cluster uses", p),
			Hint: "if `wardenctl network ls --format '{{.Name}} {{.Subnet}}'` shows these addresses, " +
				"create that network again with another subnet. Otherwise change the route, or give these hosts other addresses",
		})
	}
	if len(h.foreign) > overlapsNamed {
		all = append(all, &api.NetworkFinding{Class: api.FindingPool,
			Text: "further routes of this host overlap an address pool or the subnet of a network",
			Hint: fmt.Sprintf("to list the host's own routes, run `ip -4 route show table all | grep -v 'proto %d'` there", protocolOurs)})
	}
	return all
}
