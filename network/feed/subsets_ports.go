package feed

import (
	"slices"

	"warden"
	"warden/api"
)

// target is the port of a task to which a published port leads.
type target struct {
	protocol api.Protocol
	port     uint32
}

// targetsOf returns the targets of the ports that every node answers on.
func targetsOf(ports []*api.PortConfig) (all []target) {
	for _, p := range ports {
		if p.GetMode() != api.PublishMode_PUBLISH_HOST {
			all = append(all, target{p.GetProtocol(), p.GetTarget()})
		}
	}
	return all
}

// closed returns the ports on which a ready task gets no connections.
func (b *backend) closed() []*api.HostPort {
	if !b.hasClosed {
		return nil
	}
	return b.entry.Silent
}

func (t target) isClosedIn(b *backend) bool {
	return slices.ContainsFunc(b.closed(), func(p *api.HostPort) bool { return t == target{p.GetProtocol(), p.GetPort()} })
}

// divideByPort corrects the parts for the ports that only some tasks have open, such as the port of
// an elected leader. The tasks with such a port are divided on their own. A group gets the tasks of
// all divisions, and excludes each task from the ports for which the task was not chosen.
func (c *census) divideByPort(parts [][]*backend, ready []*backend, targets []target) {
	closed := map[target]int{}
	for _, b := range ready {
		for _, p := range b.closed() {
			closed[target{p.GetProtocol(), p.GetPort()}]++
		}
	}
	divisions := map[target][][]*backend{}
	for _, t := range targets {
		if closed[t] > 0 && len(divisions) < warden.FewPortsMax {
			if open := slices.DeleteFunc(slices.Clone(ready), t.isClosedIn); len(open) > 0 {
				divisions[t] = c.divide(open, len(parts))
			}
		}
	}
	if len(divisions) == 0 {
		return
	}
	for g, usual := range parts {
		for _, division := range divisions {
			parts[g] = union(parts[g], division[g])
		}
		chosen := make([][]*backend, len(targets))
		for i, t := range targets {
			if chosen[i] = usual; divisions[t] != nil {
				chosen[i] = divisions[t][g]
			}
		}
		for i, b := range parts[g] {
			parts[g][i] = b.limitedTo(targets, chosen)
		}
	}
}

// limitedTo returns a version of b that is excluded from each target whose chosen tasks do not
// include b.
func (b *backend) limitedTo(targets []target, chosen [][]*backend) *backend {
	var ports []*api.HostPort
	for i, t := range targets {
		// A part is a run of consecutive tasks, and is never empty.
		if part := chosen[i]; (b.compare(part[0]) < 0 || b.compare(part[len(part)-1]) > 0) && !t.isClosedIn(b) {
			ports = append(ports, &api.HostPort{Protocol: t.protocol, Port: t.port})
		}
	}
	if ports == nil {
		return b
	}
	return b.variant(func(e *api.TaskEndpoint) { e.ExcludedPorts = ports })
}
