package volumerule

import (
	"fmt"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/namelist"
	"warden/internal/placing/volumehint"
)

// hostsShown bounds the hosts that one text lists.
const hostsShown = 5

// Text names the data, and the commands that bring it together with the task. A command that
// deletes or replaces data says so. The cost is linear in the number of nodes.
func (v *Verdict) Text() string {
	x := v.slot
	service := x.task.GetServiceName()
	accept := ". To go on without that data, run " + api.AcceptEmptyCommand(service)
	switch v.Kind {
	case Early:
		return fmt.Sprintf("the task only reads volume %s, and waits until service %s has started with it: see `wardenctl service ps %[2]s`",
			v.Name, v.Other.Spec.Name) + accept
	case Split:
		return fmt.Sprintf("%s, because the data is on node %s, and its other volumes are on node %s. %s",
			v.fate(v.Name), x.ref(v.data), x.ref(x.node), v.bring()) + accept
	case Stranded:
		// Data that came after the service may be a trial restore, and older than the task's own.
		if o := v.stock.byNode[v.data]; v.own != nil && !blank(v.own) && o.Meta.GetCreatedNs() > x.service.GetMeta().GetCreatedNs() {
			return fmt.Sprintf("service %s keeps its volume %s on node %s, while node %s has data of that name that no service owns%s. %s",
				service, v.Name, x.ref(v.own.NodeId), x.ref(v.data), accept, v.bring())
		}
		return fmt.Sprintf("%s, while node %s has data of that name that no service owns. %s", v.fate(v.Name), x.ref(v.data), v.bring()) + accept
	case Excluded:
		return fmt.Sprintf("service %s waits for volume %s, because its constraints exclude node %s, which has the data. %s",
			service, v.Name, x.ref(v.data), v.bring())
	case MaySplit:
		return fmt.Sprintf("service %s needs its volumes on one node, and waits if service %s creates volume %s on another. "+
			"Give the writers the same constraint, or see `wardenctl status` for the move once they run", service, v.Other.Spec.Name, v.Name)
	case Unshared:
		return v.unsharedText()
	case InEngine:
		return v.engineText() + accept
	}
	return ""
}

// fate says what happens to the task without its data.
func (v *Verdict) fate(volume string) string {
	service := "service " + v.slot.task.GetServiceName()
	switch {
	case v.Waits:
		return service + " waits for volume " + volume
	case v.own != nil:
		return service + " got an empty volume " + volume + " on node " + v.slot.ref(v.own.NodeId)
	}
	return service + " starts with an empty volume " + volume
}

// later is for commands that depend on a node which the task has yet to get.
func (v *Verdict) later() string {
	if v.Waits || v.own != nil {
		return ""
	}
	return " before the task starts; afterwards, `wardenctl status` has the command"
}

// bring says how the data gets to a node on which the task can run.
func (v *Verdict) bring() string {
	x, nodes := v.slot, v.slot.candidates()
	if v.Kind == Excluded {
		nodes = x.hosts()
	}
	from, owner := x.ref(v.data), x.owner(v.stock.byNode[v.data])
	i := slices.IndexFunc(nodes, func(n *api.Node) bool {
		return v.stock.vacant(n) && (owner == nil || x.scopeOf(owner.Spec.Task).allows(n.Id))
	})
	switch {
	case len(nodes) == 0 || v.perNode():
	case i >= 0:
		return "To move the data, run " + volumehint.Move(from, x.ref(nodes[i].Id), v.Name) + v.later()
	case v.Kind == Stranded && (v.own != nil || blank(v.stock.byNode[nodes[0].Id])):
		how := "run " + volumehint.Copy(from, x.ref(nodes[0].Id), v.Name)
		// Signing the temporary key of that command would revoke the key of the regular backups.
		if x.state.Zone(v.key().zone).GetGuard() != nil {
			how = "back up the volume on node " + from + ", and run " + volumehint.Restore(x.ref(nodes[0].Id), "", v.Name)
		}
		return "To put that data in place of whatever the task has written, " + how
	case v.Kind == Split:
		var others []string
		for _, o := range x.verdicts {
			if o.Name != v.Name && (o.Home == x.node || o.Near == x.node) {
				others = append(others, o.Name)
			}
		}
		return "To move the other volumes, run " + volumehint.Move(x.ref(x.node), from, others...)
	}
	return "Change the service's constraints so that they allow node " + from
}

func (v *Verdict) unsharedText() string {
	x := v.slot
	service, other := x.task.GetServiceName(), v.Other.Spec.Name
	text := fmt.Sprintf("service %s will not share volume %s with service %s, because each node has its own copy. ", service, v.Name, other)
	if v.data != "" {
		text += fmt.Sprintf("Service %s has its data on node %s. ", other, x.ref(v.data))
	}
	separate := "If separate volumes are intended, run " + api.AcceptEmptyCommand(service)
	share := v.share()
	if v.own != nil && !v.Follows {
		share += ". The task then waits until you delete its own volume, with the data in it: " + volumehint.Delete(x.ref(v.own.NodeId), v.Name)
		if !x.task.OnlyReads(v.Name) { // Sharing would cost the service what it has written.
			return text + separate + ". " + share
		}
	}
	return text + share + ". " + separate
}

// share says how the task gets the other service's volume.
func (v *Verdict) share() string {
	x := v.slot
	service, its := x.task.GetServiceName(), x.scopeOf(v.Other.Spec.Task)
	both := slices.IndexFunc(x.hosts(), func(n *api.Node) bool { return its.allows(n.Id) && v.stock.vacant(n) })
	switch {
	case x.guardRefuses(v, v.Other):
		return "To share it in a guarded zone, name it without placeholders in both services"
	case v.Follows && x.needsOwnNode(v):
		return "The replicas need a node each, so to share the data, run one replica or use a network share"
	case v.data != "" && x.allows(v.data):
		return "To share it, run " + volumehint.Constrain(service, x.state.Node(v.data).GetHostname()) + v.later()
	case both < 0:
		return "To share it, change the constraints so that both services run on one node"
	case v.data != "" && len(x.hosts()) == 1:
		return "To share it, run " + volumehint.Move(x.ref(v.data), x.ref(x.hosts()[both].Id), v.Name) + v.later()
	case v.data != "":
		return "To share it, constrain service " + service + " to that node instead"
	}
	return "To share it, give both services the constraint node.hostname==" + x.hosts()[both].Hostname + v.later()
}

func (v *Verdict) engineText() string {
	x, host := v.slot, v.slot.state.Node(v.data)
	name, to := nameOn(host, x.task, v.Name), v.data
	if nodes := x.candidates(); len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n *api.Node) bool { return n.Id == to }) {
		// The restore must not replace the data of another slot.
		to = ""
		if i := slices.IndexFunc(nodes, func(n *api.Node) bool { return v.stock.byNode[n.Id] == v.own }); i >= 0 {
			to = nodes[i].Id
		}
	}
	does := "bring that data over"
	if v.own != nil {
		does = "put that data in place of whatever the task has written"
	}
	text := fmt.Sprintf("%s, while node %s says that its Docker Engine has a volume of that name. "+
		"To %s, stop the containers that use it, and run %s as root on %[2]s%[5]s",
		v.fate(name), host.Hostname, does, volumehint.Import(x.ref(to), name), v.later())
	var others []string
	for _, n := range x.enginesWith(v.key()) {
		if n.Id != host.Id && x.task.GetOnlyNode() == "" {
			others = append(others, n.Hostname)
		}
	}
	if len(others) > 0 {
		text += ". The volume is also on " + namelist.Some(others, hostsShown) + ", so first check which host has the current data"
	}
	return text
}

// ref returns the node's host name, or its ID if another node of the zone has the same name.
func (r *Rule) ref(id string) string {
	n := r.state.Node(id)
	if n == nil {
		return volumehint.AnyNode
	}
	for _, o := range r.state.Nodes() {
		if o.Id != id && o.Zone == n.Zone && strings.EqualFold(o.Hostname, n.Hostname) {
			return id
		}
	}
	return n.Hostname
}
