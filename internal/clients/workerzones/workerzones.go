// Package workerzones notices that work goes to the default zone while all workers are in other
// zones, and words the advice. It is pure. Callers pass only the nodes that the operator may see,
// so the advice names no hidden zone. Never store the advice in a record that other operators read.
package workerzones

import (
	"iter"
	"maps"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/namelist"
	"warden/internal/placing/rootless"
)

// Zones lists the zones in which tasks can run if a given zone has no nodes for them. The given
// zone is usually the default one.
type Zones struct {
	names []string // sorted, at least one
	nodes string   // what the advice calls the nodes of these zones
}

// Of returns the zones of the workers if the default zone cannot run tasks. In a cluster without
// workers, it returns the zones of the managers that run tasks. It returns nil if there are
// neither, and as soon as it meets a worker or an active manager in the default zone.
func Of(nodes iter.Seq[*api.Node]) *Zones { return besides(warden.DefaultZone, nodes) }

// besides is like Of, for any zone. It returns the zones of managers only for the default zone,
// because an operator who names another zone for the cluster's first worker has chosen it on
// purpose.
func besides(zone string, nodes iter.Seq[*api.Node]) *Zones {
	workers, servers := map[string]bool{}, map[string]bool{}
	for n := range nodes {
		worker, active := n.EffectiveRole() == api.Role_ROLE_WORKER, n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE
		switch {
		case n.GetZone() == zone && (worker || active):
			return nil
		case worker:
			workers[n.GetZone()] = true
		case active && !rootless.Is(n):
			servers[n.GetZone()] = true
		}
	}
	switch {
	case len(workers) > 0:
		return &Zones{slices.Sorted(maps.Keys(workers)), "workers"}
	case len(servers) > 0 && zone == warden.DefaultZone:
		return &Zones{slices.Sorted(maps.Keys(servers)), "nodes that run tasks"}
	}
	return nil
}

// OfLines is like Of, for a list of nodes. It returns nil if the list fails.
func OfLines(lines iter.Seq2[*api.Line, error]) *Zones { return Besides(warden.DefaultZone, lines) }

// Besides is like OfLines, for any zone.
func Besides(zone string, lines iter.Seq2[*api.Line, error]) *Zones {
	failed := false
	zones := besides(zone, func(yield func(*api.Node) bool) {
		for line, err := range lines {
			if failed = err != nil; failed || !yield(line.GetObject().GetNode()) {
				return
			}
		}
	})
	if failed {
		return nil
	}
	return zones
}

// String says where the workers are.
func (z *Zones) String() string {
	if len(z.names) == 1 {
		return "all " + z.nodes + " are in zone " + z.names[0]
	}
	return "all " + z.nodes + " are in the zones " + namelist.Some(z.names, 5)
}

// Choice returns the zone to put into a command. A zone decides who gets a service's secrets, so
// among several zones the operator must choose, and Choice returns a placeholder.
func (z *Zones) Choice() string {
	if len(z.names) == 1 {
		return z.names[0]
	}
	return "ZONE"
}

// Warning says that a new object, such as "service web", goes to a zone without workers.
func (z *Zones) Warning(object string) string {
	return object + " names no zone, so it goes to zone " + warden.DefaultZone + ", but " + z.String()
}

// Move says how a service of the default zone gets to the workers. Data stays in its zone, so Move
// returns "" if the service has lost a volume or waits for one, or if one of the volumes can hold
// its data.
func (z *Zones) Move(s *api.Service, volumes []*api.Volume) string {
	spec, task := s.GetSpec(), s.GetSpec().GetTask()
	stays := func(v *api.Volume) bool { return v.GetZone() == warden.DefaultZone }
	if len(s.GetLostVolumes()) > 0 || s.GetVolumesHeld() || task.KeepsVolumes() && slices.ContainsFunc(volumes, stays) {
		return ""
	}
	if stack := spec.GetLabels()[api.StackLabel]; warden.CheckNameAnyCase("stack", stack) == nil {
		return "run `wardenctl stack deploy --zone " + z.Choice() + " -c FILE " + stack + "`, which says how to move the stack"
	}
	move := "move the service with `wardenctl service update --zone " + z.Choice() + " " + spec.GetName() + "`"
	if s.GetDeployerWrote() {
		move = "read `wardenctl service inspect " + spec.GetName() + "`, because a deployer wrote the service. " +
			"If you trust the service with the other zone's volumes and identities, " + move
	}
	if len(task.GetNetwork().GetNetworks())+len(task.GetSecrets())+len(task.GetConfigs()) > 0 {
		move += ". In the same command, replace any network, secret or config that is closed to that zone"
	}
	return move
}
