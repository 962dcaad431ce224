package rules

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
)

// routesAsked is the maximum number of route lookups in one call of Diverted.
const routesAsked = 256

// Diverted returns a finding if another program's policy rule captures the cluster's traffic before
// Warden's policy rules apply. See overtaken for the rules that can do so.
//
// Diverted uses the kernel's route lookup, so it does not report a rule that comes first but leaves
// the cluster's traffic alone.
func (h *Host) Diverted() *api.NetworkFinding {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, v := range h.filter.families() {
		if f := h.diverted(v); f != nil {
			return f
		}
	}
	return nil
}

func (h *Host) diverted(v family) *api.NetworkFinding {
	rules := slices.DeleteFunc(h.foreignRules(v), func(r netlink.Rule) bool { return r.Priority > h.priority[v]+rankPool })
	if len(rules) == 0 {
		return nil
	}
	var targets []netip.Addr
	for at, hop := range h.routes.has {
		if at.table == tableNodes && familyOf(at.prefix.Addr()) == v && hop.device != "" && hop.device != passing {
			targets = append(targets, at.prefix.Addr())
		}
	}
	slices.SortFunc(targets, netip.Addr.Compare)
	for _, to := range targets[:min(len(targets), routesAsked)] {
		if rule := h.takenBy(rules, to, &netlink.RouteGetOptions{SrcAddr: pick(v, to4(h.own.address), hostIPv6).AsSlice()}); rule != "" {
			return &api.NetworkFinding{Class: api.FindingDiverted,
				Text: "the traffic of tasks does not reach the cluster, because of this host's " + rule,
				Hint: fmt.Sprintf("give the rule a priority above %d; `%s` shows it", usualPriority+rankBack, pick(v, "ip rule", "ip -6 rule"))}
		}
	}
	return nil
}

// PolicyFor describes the policy rule of another program that chooses the route to one of these
// addresses outside the cluster. It returns "" if the main table has the routes.
func (h *Host) PolicyFor(addresses []string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	rules := slices.DeleteFunc(h.foreignRules(v4), func(r netlink.Rule) bool { return r.Table == unix.RT_TABLE_MAIN || r.Table == unix.RT_TABLE_UNSPEC })
	for _, text := range addresses {
		if to, ok := parse4(text); ok {
			if rule := h.takenBy(rules, to4(to), &netlink.RouteGetOptions{}); rule != "" {
				return rule
			}
		}
	}
	return ""
}

// foreignRules returns the policy rules of other programs, in the kernel's order. The rule for
// the host's own addresses is not among them.
func (h *Host) foreignRules(v family) []netlink.Rule {
	all, _ := h.rt.RuleList(v.number()) // Mend reports the error if the rules cannot be read
	return slices.DeleteFunc(all, func(r netlink.Rule) bool { return r.Protocol == protocolOurs || r.Table == unix.RT_TABLE_LOCAL })
}

// takenBy returns a description of the rule among rules that determines the route to the address,
// or "" if none of them does.
func (h *Host) takenBy(rules []netlink.Rule, to netip.Addr, lookup *netlink.RouteGetOptions) string {
	lookup.FIBMatch = true
	// If the lookup fails, the cause is a blackhole or prohibit rule.
	table, effect := unix.RT_TABLE_UNSPEC, "discards the packets for "+to.String()
	routes, err := h.rt.RouteGetWithOptions(to.AsSlice(), lookup)
	if err == nil && len(routes) > 0 {
		table = routes[0].Table
		effect = fmt.Sprintf("sends the packets for %s to routing table %d", to, table)
		if link, err := h.rt.LinkByIndex(routes[0].LinkIndex); err == nil {
			if strings.HasPrefix(link.Attrs().Name, ours[:2]) {
				return ""
			}
			effect += " and the device " + link.Attrs().Name
		}
	}
	for _, r := range rules {
		// The lookup has no mark and no ports.
		matches := r.Mark == 0 && r.Sport == nil && r.Dport == nil && (r.Dst == nil || r.Dst.Contains(to.AsSlice()))
		if r.Table == table && r.Goto < 0 && (r.Invert || matches) {
			return fmt.Sprintf("policy rule %d, which %s", r.Priority, effect)
		}
	}
	return ""
}
