package rules

import (
	"errors"
	"fmt"
	"math"
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Warden's policy rules match only the cluster's packets, and must come before the rules with which
// a VPN takes all packets. No fixed priority achieves that: wg-quick names no priority, so the
// kernel puts its rules before all others. With Warden at priority 0, the kernel would instead
// append them, which reverses their order and cuts the host off from its LAN. So Warden moves its
// own rules, and never changes those of another program.

// usualPriority is the priority of Warden's first rule if no other rule is in the way.
const usualPriority = 7090

// lastPriority is the priority of the rule for packets of tasks that have no route. The kernel
// would answer such packets with about one ICMP error per second, and most callers would wait. The
// rule leads them to the filter instead, which sends resets. It leaves room behind the kernel's own
// rules, because a host may have its way out there.
const lastPriority = math.MaxInt32

// These are the priorities of Warden's rules, counted from the first one.
const (
	rankLatch = 0 // no packet matches both this rule and the next one
	rankPass  = 0
	rankPool  = 1
	rankBack  = 2
	ranks     = 3
)

// isBroad reports whether a rule selects a table regardless of addresses, devices, users and ports.
// A mark narrows a rule only if it covers the byte that identifies Warden's marks, because the
// other bytes can hold the number of any node.
func isBroad(r netlink.Rule) bool {
	isNarrow := r.Src != nil || r.Dst != nil || r.IifName != "" || r.OifName != "" || r.UIDRange != nil ||
		r.Sport != nil || r.Dport != nil || r.Mask != nil && *r.Mask&markMask != 0
	return r.Table != unix.RT_TABLE_UNSPEC && (r.Invert || !isNarrow)
}

// overtaken returns the broad rules of other programs that make Warden leave its usual priorities.
// A narrow rule is somebody's decision about these very packets, so it moves nothing. Warden also
// stays behind the rule for the host's own addresses. Diverted reports the harm in both cases.
func overtaken(all []netlink.Rule) (rules []netlink.Rule) {
	local := 0
	for _, r := range all {
		switch {
		case r.Protocol == protocolOurs || r.Priority >= usualPriority+ranks || !isBroad(r):
		case r.Table == unix.RT_TABLE_LOCAL:
			local, rules = r.Priority, nil
		case r.Priority-ranks > local:
			rules = append(rules, r)
		}
	}
	return rules
}

// firstPriority returns the priority of Warden's first rule. all is in the kernel's order.
func firstPriority(all []netlink.Rule) int {
	if rules := overtaken(all); len(rules) > 0 {
		return rules[0].Priority - ranks
	}
	return usualPriority
}

// policyRules returns Warden's rules in the order of their priorities, which begin at first.
func (h *Host) policyRules(v family, first int) (rules []*netlink.Rule) {
	if !h.filter.isBlind {
		rules = append(rules, v.latchRule(first+rankLatch), v.policyRule(first+rankBack, tableBack, markPassed, markMask, nil))
	} else {
		for _, number := range h.routes.passers {
			rules = append(rules, v.policyRule(first+rankBack, tableBackTo|int(number), passMark(number), ^uint32(0), nil))
		}
	}
	for _, p := range h.routes.poolsOf(v) {
		last := v.policyRule(lastPriority, tableLast, 0, 0, nil)
		last.Src = ipNet(p)
		rules = append(rules, last,
			v.policyRule(first+rankPass, tablePass, markPass, markMask, ipNet(p)),
			v.policyRule(first+rankPool, tableNodes, 0, 0, ipNet(p)))
	}
	slices.SortStableFunc(rules, func(a, b *netlink.Rule) int { return a.Priority - b.Priority })
	return rules
}

// policy gives the kernel exactly the rules of policyRules, in the families that tasks have.
func (h *Host) policy() (err error) {
	for _, v := range bothFamilies {
		err = errors.Join(err, h.setPolicy(v, func(all []netlink.Rule) []*netlink.Rule {
			if !slices.Contains(h.filter.families(), v) {
				return nil
			}
			h.priority[v] = firstPriority(all)
			return h.policyRules(v, h.priority[v])
		}))
	}
	return err
}

// setPolicy replaces Warden's rules in a family with the result of wanted, which gets all of the
// kernel's present rules. It adds rules from the front, and then deletes rules from the back, so
// that every packet keeps its route while the rules move.
func (h *Host) setPolicy(v family, wanted func(all []netlink.Rule) []*netlink.Rule) error {
	all, err := h.rt.RuleList(v.number())
	if err != nil && !(v == v6 && errors.Is(err, unix.EAFNOSUPPORT)) {
		return fmt.Errorf("listing policy rules: %w", err)
	}
	want := wanted(all)
	if v == v6 {
		if err := h.latchInput(all, want); err != nil {
			return err
		}
	}
	key := func(r *netlink.Rule) string { return fmt.Sprint(r.Priority, r.Table, r.Mark, r.Dst, r.Src) }
	missing := map[string]bool{}
	for _, r := range want {
		missing[key(r)] = true
	}
	var stale []netlink.Rule
	for _, r := range all {
		switch {
		case r.Protocol != protocolOurs:
		case missing[key(&r)]:
			delete(missing, key(&r))
		default:
			stale = append(stale, r)
		}
	}
	for _, r := range slices.DeleteFunc(want, func(r *netlink.Rule) bool { return !missing[key(r)] }) {
		if err := ignore(h.rt.RuleAdd(r), unix.EEXIST); err != nil {
			return fmt.Errorf("adding a policy rule: %w", err)
		}
	}
	for _, r := range slices.Backward(stale) {
		if err := ignore(h.rt.RuleDel(&r), unix.ENOENT); err != nil {
			return fmt.Errorf("deleting a policy rule: %w", err)
		}
	}
	return nil
}

func (v family) policyRule(priority, table int, mark, mask uint32, to *net.IPNet) *netlink.Rule {
	r := netlink.NewRule()
	r.Family, r.Priority, r.Table, r.Protocol, r.Dst = v.number(), priority, table, protocolOurs, to
	if mask != 0 {
		r.Mark, r.Mask = mark, &mask
	}
	return r
}
