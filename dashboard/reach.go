package dashboard

import (
	"slices"
	"strings"

	"warden/api"
)

// The values of serviceRow.Net.
const (
	netOwn    = "own"
	netHost   = "host"
	netNone   = "none"
	netBridge = "bridge"
)

func netOf(spec *api.TaskSpec) string {
	switch {
	case spec.OwnNetwork():
		return netOwn
	case spec.SharesHostNetwork():
		return netHost
	case spec.GetNetwork() == nil:
		return netBridge
	}
	return netNone
}

// addReach says whom the service can call, and who can call it. The rules are those of the nodes'
// packet filter, as docs/run/networks.md describes them. Tasks that an update has not replaced yet
// keep their networks, so these count too.
func (s *scene) addReach(row *serviceRow, sv *api.Service) {
	specs, networks := s.specsInUse(sv), map[string]bool{}
	row.Net = netOf(specs[0])
	for _, spec := range specs {
		for _, id := range spec.NetworkIDs() {
			if s.networks[id] != nil {
				networks[id] = true
			}
		}
		row.Egress = row.Egress || s.hasEgress(spec)
	}
	row.Listed = row.Egress && !slices.ContainsFunc(specs, func(spec *api.TaskSpec) bool { return s.hasEgress(spec) && !s.obeysList(spec) })
	row.Networks = sorted(networks)
	say := func(sentence string) { row.Reach = append(row.Reach, sentence) }
	switch {
	case row.Net == netNone:
		say("Its tasks have only a loopback device.")
	case row.Net == netHost:
		say("Its tasks share the network of their nodes. They can call whatever a node can call, including the node's own programs and all published ports.")
		say("They can also call every port of every task on the same node, even of a task whose networks are all internal.")
		say("Whoever reaches one of these nodes can call every port on which the tasks listen.")
	case row.Net == netBridge:
		say("Its tasks are on the Docker Engine's default bridge. They can call the other containers on that bridge, their nodes, all published ports and hosts outside the cluster.")
	case s.hasEgress(specs[0]) && s.obeysList(specs[0]):
		say("Its tasks can call their zone's published ports. Outside the cluster, they can call only the addresses on their zone's egress list.")
	case s.hasEgress(specs[0]):
		say("Its tasks can call all published ports, and hosts outside the cluster.")
	default:
		say("All of its networks are internal, so its tasks can call neither published ports nor hosts outside the cluster.")
	}
	if row.Net == netOwn && s.hasEgress(specs[0]) && s.zoneNamed(row.Zone).GetTaskPolicy().GetIpv6Allowed() {
		say("Its zone allows IPv6 towards the outside, both for published ports and for the tasks' calls. " +
			"A private IPv6 address needs an entry on the egress list.")
	}
	if zone := s.zoneNamed(row.Zone); row.Net == netOwn && len(zone.GetHostPorts()) > 0 {
		say("Its zone lets the tasks call these ports of their own node: " + strings.Join(hostPorts(zone), ", ") + ".")
	}
	if slices.ContainsFunc(specs, func(old *api.TaskSpec) bool {
		return netOf(old) != row.Net || !slices.Equal(old.NetworkIDs(), specs[0].NetworkIDs())
	}) {
		say("Some tasks still have the network settings from before the last update.")
	}
	if isStopped(sv) {
		say("The container is stopped, so these rules apply only after its next start.")
	}
}

// hasEgress reports whether tasks of the spec can call published ports and outside hosts.
func (s *scene) hasEgress(spec *api.TaskSpec) bool {
	if !spec.OwnNetwork() {
		return netOf(spec) != netNone
	}
	ids := spec.NetworkIDs()
	return len(ids) == 0 || slices.ContainsFunc(ids, func(id string) bool { return !s.networks[id].GetInternal() })
}

// obeysList reports whether an egress list limits the tasks of the spec.
func (s *scene) obeysList(spec *api.TaskSpec) bool {
	return spec.OwnNetwork() && s.zoneNamed(spec.GetZone()).GetTaskPolicy().GetEgressListed()
}

// zoneNamed returns the zone, or nil if the operator does not see it.
func (s *scene) zoneNamed(name string) *api.Zone {
	if i := slices.IndexFunc(s.zones, func(z *api.Zone) bool { return z.GetName() == name }); i >= 0 {
		return s.zones[i]
	}
	return nil
}
