package egress

import (
	"cmp"
	"iter"
	"maps"
	"net/netip"
	"slices"

	"warden"
	"warden/internal/shellword"
)

// List decides calls. A nil List stands for an open zone, and allows everything. A List never
// changes.
type List struct {
	rules map[netip.Prefix][]Rule // for each prefix, sorted by protocol and first port
	bits  []int                   // the distinct lengths of the prefixes, rising
}

// New returns the list of a zone, or nil unless the zone is listed.
func New(listed bool, entries []string) *List {
	if !listed {
		return nil
	}
	return listOf(parseEach(entries))
}

// parseEach returns the rules of the entries. A malformed entry allows nothing.
func parseEach(entries []string) (all []Rule) {
	for _, entry := range entries {
		rules, _ := Parse(entry)
		all = append(all, rules...)
	}
	return all
}

func listOf(all []Rule) *List {
	l := &List{rules: map[netip.Prefix][]Rule{}}
	for _, r := range all {
		l.rules[r.Prefix], l.bits = append(l.rules[r.Prefix], r), append(l.bits, r.Prefix.Bits())
	}
	for _, rules := range l.rules {
		slices.SortFunc(rules, comparePorts)
	}
	slices.Sort(l.bits)
	l.bits = slices.Compact(l.bits)
	return l
}

func comparePorts(a, b Rule) int {
	return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last))
}

// around yields the rules whose prefix contains p, from the shortest prefix on.
func (l *List) around(p netip.Prefix) iter.Seq[Rule] {
	return func(yield func(Rule) bool) {
		for _, bits := range l.bits {
			if bits > p.Bits() {
				return
			}
			for _, r := range l.rules[netip.PrefixFrom(p.Addr(), bits).Masked()] {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// Find returns an entry that covers all of call. l must not be nil.
func (l *List) Find(call Rule) (entry Rule, found bool) {
	for r := range l.around(call.Prefix) {
		if r.Protocol == All || r.Protocol == call.Protocol && r.First <= call.First && call.Last <= r.Last {
			return r, true
		}
	}
	return Rule{}, false
}

// Allows reports whether the zone is open, or has an entry that covers all of call.
func (l *List) Allows(call Rule) bool {
	if l == nil {
		return true
	}
	_, found := l.Find(call)
	return found
}

// Refusal returns the error for a call that the list of a zone does not allow. Its text has the
// remedy, because the status of a task or a node has no room for a hint.
func Refusal(zone string, call Rule) error {
	return warden.Errorf(warden.CodeWrongZone, "", "the egress list of zone %s does not allow %s; %s", zone, call, Remedy(zone, call))
}

// Remedy says how to allow a call.
func Remedy(zone string, call Rule) string {
	return "to allow it for every service of the zone, " +
		"run `wardenctl zone update --egress-add " + shellword.Quote(call.String()) + " " + shellword.Quote(zone) + "`"
}

// Disjoint returns the IPv4 part of the list in the form that the kernel's interval sets need,
// which refuse overlaps. hosts are the prefixes with all protocols and ports, and none contains
// another. ranges are the remaining rules, cut so that no two have a destination in common. If
// there are more than RangesMax, it returns only RangesMax+1 of them.
func (l *List) Disjoint() (hosts []netip.Prefix, ranges []Rule) {
	if l == nil {
		return []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0)}, nil
	}
	return l.disjoint(netip.Addr.Is4, RangesMax)
}

// DisjointIPv6 is like Disjoint for a list from ForIPv6. Such a list has room for RangesMax ranges
// behind NAT64, and for as many others.
func (l *List) DisjointIPv6() (hosts []netip.Prefix, ranges []Rule) {
	return l.disjoint(netip.Addr.Is6, 2*RangesMax)
}

func (l *List) disjoint(isOfFamily func(netip.Addr) bool, most int) (hosts []netip.Prefix, ranges []Rule) {
	// Two prefixes overlap only if one contains the other, so the longer prefix gives way.
	for _, p := range slices.SortedFunc(maps.Keys(l.rules), netip.Prefix.Compare) {
		wider := slices.DeleteFunc(slices.Collect(l.around(p)), func(r Rule) bool { return r.Prefix == p })
		slices.SortFunc(wider, comparePorts)
		switch own := l.rules[p]; {
		case !isOfFamily(p.Addr()), len(wider) > 0 && wider[0].Protocol == All:
		case own[0].Protocol == All:
			hosts = append(hosts, p)
		default:
			for _, r := range merged(own) {
				if ranges = appendWithout(ranges, r, wider); len(ranges) > most {
					return hosts, ranges[:most+1]
				}
			}
		}
	}
	return hosts, ranges
}

// merged joins the sorted rules of one prefix whose ports overlap or touch.
func merged(rules []Rule) (out []Rule) {
	for _, r := range rules {
		if n := len(out) - 1; n >= 0 && out[n].Protocol == r.Protocol && int(r.First) <= int(out[n].Last)+1 {
			out[n].Last = max(out[n].Last, r.Last)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// appendWithout appends the parts of r whose ports are in none of the sorted rules.
func appendWithout(out []Rule, r Rule, taken []Rule) []Rule {
	for _, t := range taken {
		if t.Protocol != r.Protocol || t.Last < r.First || t.First > r.Last {
			continue
		}
		if t.First > r.First {
			out = append(out, Rule{r.Prefix, r.Protocol, r.First, t.First - 1})
		}
		if t.Last >= r.Last {
			return out
		}
		r.First = t.Last + 1
	}
	return append(out, r)
}
