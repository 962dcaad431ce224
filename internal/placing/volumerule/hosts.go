package volumerule

import (
	"sync"

	"warden/api"
	"warden/scheduler"
)

// allowedBy returns a function that reports whether the spec's zone and constraints allow a node.
func allowedBy(spec *api.TaskSpec) func(*api.Node) bool {
	g := scheduler.Group{Zone: spec.GetZone()}
	for _, text := range spec.GetConstraints() {
		c, _ := scheduler.ParseConstraint(text) // A constraint that does not parse fits no node.
		g.Constraints = append(g.Constraints, c)
	}
	return func(n *api.Node) bool {
		d := n.GetDescription()
		ok, _ := scheduler.Belongs(scheduler.Node{ID: n.GetId(), Hostname: n.GetHostname(), Role: n.EffectiveRole().Word(), Zone: n.GetZone(),
			IP: n.GetIp(), OS: d.GetOs(), Arch: d.GetArch(), Labels: n.GetLabels(), EngineLabels: d.GetEngineLabels()}, g)
		return ok
	}
}

// Hosts returns the active nodes that the spec's zone and constraints allow.
func Hosts(nodes []*api.Node, spec *api.TaskSpec) (hosts []*api.Node) {
	allows := allowedBy(spec)
	for _, n := range nodes {
		if n.GetZone() == spec.GetZone() && n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE && allows(n) {
			hosts = append(hosts, n)
		}
	}
	return hosts
}

// scope says where the tasks of one spec may run.
type scope struct {
	allows func(nodeID string) bool
	hosts  func() []*api.Node // see Hosts
}

func (r *Rule) scopeOf(spec *api.TaskSpec) *scope {
	if r.scopes[spec] == nil {
		allows := allowedBy(spec)
		r.scopes[spec] = &scope{
			allows: func(id string) bool { return allows(r.state.Node(id)) },
			hosts:  sync.OnceValue(func() []*api.Node { return Hosts(r.state.Nodes(), spec) }),
		}
	}
	return r.scopes[spec]
}
