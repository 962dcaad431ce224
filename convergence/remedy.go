package convergence

import (
	"cmp"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/placing/rootless"
	"warden/internal/shellword"
)

// Remedy says what the operator can do for a service whose verdict is Unplaced. It ignores nodes of
// other zones, and nodes without root. Of the others, it needs only those up to the first active
// one.
func Remedy(spec *api.ServiceSpec, nodes []*api.Node) string {
	zone := cmp.Or(spec.GetTask().GetZone(), warden.DefaultZone)
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *api.Node) bool { return n.GetZone() != zone || rootless.Is(n) })
	join := "`wardenctl swarm join-token worker`"
	if zone != warden.DefaultZone {
		join = fmt.Sprintf("`wardenctl swarm join-token --zone %s worker`", zone)
	}
	switch {
	case len(nodes) == 0:
		return "its tasks start once a node joins the zone, see " + join
	case spec.GetTask().NeedsFence() && spec.GetReplicas() > 1 && !spec.GetMode().Job():
		return fmt.Sprintf("it is exclusive, so only one of its tasks can run: `wardenctl service scale %s=1`", spec.GetName())
	case !slices.ContainsFunc(nodes, func(n *api.Node) bool { return n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE }):
		if i := slices.IndexFunc(nodes, func(n *api.Node) bool { return n.EffectiveRole() != api.Role_ROLE_MANAGER }); i >= 0 {
			return fmt.Sprintf("its tasks start once a worker joins, see %s, or once an existing worker accepts tasks: "+
				"`wardenctl node update --availability active %s`", join, shellword.Quote(nodes[i].GetHostname()))
		}
		return fmt.Sprintf("its tasks start once a worker joins, see %s. `wardenctl node update --availability active %s` "+
			"runs them on a manager, where a task that escapes gets every key", join, shellword.Quote(nodes[0].GetHostname()))
	}
	return fmt.Sprintf("its tasks start once a node can take them: see `wardenctl node ls` and `wardenctl service ps %s`", spec.GetName())
}
