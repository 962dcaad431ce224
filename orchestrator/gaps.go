package orchestrator

import (
	"cmp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// Gaps explains why global services lack tasks. A global service gets no task for a node that
// does not suit it, so no waiting task has the reason. The result maps a service's ID to the
// reason. A service has an entry if no node suits it, or if its zone's rules keep it off a node.
//
// Gaps reads the whole view once, and then all nodes for each service.
func Gaps(v *store.View, liveness func(nodeID string) api.Liveness, services []*api.Service) map[string]string {
	in := Read(v, liveness, time.Now())
	c := newCluster(in)
	r, ids := &reconciler{in: in, cluster: c}, c.ids()
	gaps := map[string]string{}
	var homeless []scheduler.Group
	for _, s := range services {
		w := r.want(s)
		g := c.wanted(w)
		if why := c.forbidden(s.GetSpec().GetName(), w.spec); why != "" {
			if s.GetNodes() == 0 || c.keptOff(g, ids, v.TasksByService(s.GetId())) {
				gaps[s.GetId()] = why
			}
			continue
		}
		if slices.ContainsFunc(ids, func(id string) bool { return g.suits(c.host(id)) }) {
			continue
		}
		if why := cmp.Or(g.broken, g.refused.Text); why != "" {
			gaps[s.GetId()] = why
			continue
		}
		one := g.Group
		one.TaskIDs = []string{s.GetId()}
		homeless = append(homeless, one)
	}
	// The scheduler supplies the text of the reason, as it does for a task of a replicated service.
	_, unplaced := scheduler.Place(c.list(ids, nil, nil, false, volumes{}), homeless)
	for _, u := range unplaced {
		gaps[u.TaskID] = u.Reason.Text
	}
	return gaps
}

// keptOff reports whether one of the nodes has none of the tasks, and would get one if the zone
// allowed the group.
func (c *cluster) keptOff(g *group, nodeIDs []string, tasks []*api.Task) bool {
	allowed := *g
	allowed.refused, allowed.Needs = warden.Reason{}, g.Needs&^scheduler.ShareHost
	hasTask := map[string]bool{}
	for _, t := range tasks {
		if shouldRun(t) {
			hasTask[t.GetOnlyNode()] = true
		}
	}
	return slices.ContainsFunc(nodeIDs, func(id string) bool { return !hasTask[id] && allowed.suits(c.host(id)) })
}
