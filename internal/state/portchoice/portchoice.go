// Package portchoice says in which order the entries of a service get the ports that the cluster
// chooses, and how long it searches. All replicas must decide alike, so a change needs a new apply
// version.
package portchoice

import (
	"cmp"
	"math"
	"slices"

	"warden"
	"warden/api"
)

// MayKeep reports whether the entry p may keep the published port of had, an earlier entry of its
// service.
func MayKeep(p, had *api.PortConfig) bool {
	return had.GetProtocol() == p.GetProtocol() && had.GetTarget() == p.GetTarget() && had.GetMode() == p.GetMode() &&
		p.MayGet(had.GetPublished())
}

// Order returns the entries of next that have no published port. had holds the service's ports
// before the change.
//
// If no entry has a range, the order is that of next. Otherwise the entries that can keep a port
// come first, so that no other entry takes it. The others follow, sorted by the last port of their
// range. This order gives each entry a port if the ranges have enough free ports.
func Order(had, next []*api.PortConfig) []*api.PortConfig {
	open := slices.DeleteFunc(slices.Clone(next), func(p *api.PortConfig) bool { return p.GetPublished() != 0 })
	if !slices.ContainsFunc(open, func(p *api.PortConfig) bool { return p.GetChooseTo() != 0 }) {
		return open
	}
	rank := map[*api.PortConfig]uint32{}
	for _, p := range open {
		if !slices.ContainsFunc(had, func(h *api.PortConfig) bool { return MayKeep(p, h) }) {
			rank[p] = cmp.Or(p.GetChooseTo(), math.MaxUint32)
		}
	}
	slices.SortStableFunc(open, func(a, b *api.PortConfig) int { return cmp.Compare(rank[a], rank[b]) })
	return open
}

// ProbesMax bounds the ports that the ranges of one service may try, and so the time of the apply.
const ProbesMax = 16_384

// Probes counts the ports that the ranges of one service have tried.
type Probes int

// Next returns an error unless the entry p may try the port.
func (n *Probes) Next(p *api.PortConfig, port uint32) error {
	if port > p.GetChooseTo() {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "none of the ports %s is free", p.RangeText()), "choose another range")
	}
	*n++
	if *n > ProbesMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the search in the ranges of ports has ended after %d tries", ProbesMax),
			"choose ranges that begin with free ports, and that overlap less")
	}
	return nil
}
