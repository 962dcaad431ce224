package daemon

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/internal/netdump"
)

// usualPools lists the default address pools. If the operator names no pool, the cluster gets the
// first of these that overlaps no route of the first manager. Package store must accept each of
// them.
var usualPools = []string{"10.192.0.0/12", "10.64.0.0/12", "10.128.0.0/12", "198.18.0.0/15"}

// widestRoute is the shortest prefix length that freePool considers. Routes with shorter prefixes
// are parts of a default route.
const widestRoute = 8

// poolsFor returns the pools that the operator asked for, or else a default pool that is free on
// this host. If none is free, it returns nil, and package store chooses a pool.
func poolsFor(asked []string) []string {
	if len(asked) > 0 {
		return asked
	}
	if pool := freePool(usualPools, routes()); pool != "" {
		return []string{pool}
	}
	return nil
}

// freePool returns the first of the pools that overlaps none of the routes; "" if there is none.
// Pure.
func freePool(pools []string, routes []netip.Prefix) string {
	for _, text := range pools {
		pool := netip.MustParsePrefix(text)
		if !slices.ContainsFunc(routes, func(r netip.Prefix) bool { return r.Bits() >= widestRoute && r.Overlaps(pool) }) {
			return text
		}
	}
	return ""
}

// routes returns the destinations of the IPv4 routes in all tables of this host, or nil if they
// cannot be read.
func routes() (all []netip.Prefix) {
	found, err := netdump.Whole(func() ([]netlink.Route, error) {
		return netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil
	}
	for _, r := range found {
		if r.Dst == nil {
			continue
		}
		at, ok := netip.AddrFromSlice(r.Dst.IP)
		if bits, _ := r.Dst.Mask.Size(); ok {
			all = append(all, netip.PrefixFrom(at.Unmap(), bits))
		}
	}
	return all
}
