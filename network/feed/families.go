package feed

import (
	"slices"
	"strings"

	"warden/api"
)

// peerFor returns the entry that the nodes of a zone get for n. Only the zones that need them get
// the reported IPv6 addresses, because a node of release 0.5 would dial them from behind a NAT.
func (w *world) peerFor(zone string, n node) *api.NetworkPeer {
	isIPv6 := func(ip string) bool { return strings.Contains(ip, ":") }
	if w.hasIPv6[zone] || !slices.ContainsFunc(n.peer.GetSaidIps(), isIPv6) {
		return n.peer
	}
	p := api.Shallow(n.peer)
	p.SaidIps = slices.DeleteFunc(slices.Clone(p.SaidIps), isIPv6)
	return p
}

// followIPv6 updates the peers of a zone whose tasks have gained or lost IPv6. A guarded zone's
// nodes follow their charter, which may allow IPv6 for longer than the zone's record does.
func (w *world) followIPv6(v view, zone string) {
	record := v.Zone(zone)
	has := record.GetTaskPolicy().GetIpv6Allowed() || record.GetGuard() != nil
	if has == w.hasIPv6[zone] {
		return
	}
	w.hasIPv6[zone] = has
	for _, of := range w.reaches(zone) {
		w.meet(of, zone, true)
	}
}
