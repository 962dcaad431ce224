package rules

import (
	"iter"
	"net/netip"
	"slices"
)

// ranges merges prefixes of one family into contiguous ranges. For each range, it yields the first
// address and the address after the last. The second value is the zero address if the range ends at
// the family's last address.
func ranges(prefixes []netip.Prefix) iter.Seq2[netip.Addr, netip.Addr] {
	return func(yield func(netip.Addr, netip.Addr) bool) {
		sorted := slices.SortedFunc(slices.Values(prefixes), netip.Prefix.Compare)
		for i := 0; i < len(sorted); {
			first, last := sorted[i].Addr(), lastOf(sorted[i])
			continues := func(p netip.Prefix) bool { return p.Addr().Prev().Compare(last) <= 0 }
			for i++; i < len(sorted) && continues(sorted[i]); i++ {
				if end := lastOf(sorted[i]); last.Less(end) {
					last = end
				}
			}
			if !yield(first, last.Next()) {
				return
			}
		}
	}
}

// rangeElements returns the elements of an interval set that holds the IPv4 prefixes.
func rangeElements(prefixes []netip.Prefix) map[key]value {
	all := map[key]value{}
	for first, behind := range ranges(prefixes) {
		all[key{of4(first), 0}] = value{}
		if behind.IsValid() {
			all[key{of4(behind), 1}] = value{}
		}
	}
	return all
}

// lastOf returns the last address of a prefix.
func lastOf(p netip.Prefix) netip.Addr {
	n := ipNet(p)
	for i := range n.IP {
		n.IP[i] |= ^n.Mask[i]
	}
	last, _ := netip.AddrFromSlice(n.IP)
	return last
}
