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
)

// Zones holds the sorted zones of the workers. Its methods need at least one zone.
type Zones []string

// Of returns the zones of the workers if the default zone cannot run tasks. It returns nil if there
// are no workers, and as soon as it meets a worker or an active manager in the default zone.
func Of(nodes iter.Seq[*api.Node]) Zones {
	zones := map[string]bool{}
	for n := range nodes {
		worker := n.EffectiveRole() == api.Role_ROLE_WORKER
		if n.GetZone() == warden.DefaultZone && (worker || n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE) {
			return nil
		}
		if worker {
			zones[n.GetZone()] = true
		}
	}
	return slices.Sorted(maps.Keys(zones))
}

// OfLines is like Of, for a list of nodes. It returns nil if the list fails.
func OfLines(lines iter.Seq2[*api.Line, error]) Zones {
	failed := false
	zones := Of(func(yield func(*api.Node) bool) {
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
func (z Zones) String() string {
	if len(z) == 1 {
		return "all workers are in zone " + z[0]
	}
	return "all workers are in the zones " + namelist.Some(z, 5)
}

// Choice returns the zone to put into a command. A zone decides who gets a service's secrets, so
// among several zones the operator must choose, and Choice returns a placeholder.
func (z Zones) Choice() string {
	if len(z) == 1 {
		return z[0]
	}
	return "ZONE"
}

// Warning says that a new object, such as "service web", goes to a zone without workers.
func (z Zones) Warning(object string) string {
	return object + " names no zone, so it goes to zone " + warden.DefaultZone + ", but " + z.String()
}

// Move says how a service of the default zone gets to the workers. Data stays in its zone, so Move
// returns "" if the service has lost a volume or waits for one, or if one of the volumes can hold
// its data.
func (z Zones) Move(s *api.Service, volumes []*api.Volume) string {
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
