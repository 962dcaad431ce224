package state

import (
	"slices"

	"warden"
	"warden/api"
)

// A restore and a recovery take the cluster back to an older state. Hosts may then run tasks that
// the cluster does not know. This file makes exclusive services wait for them; see api.Strays.

// StraysOf returns the mark that the node gets when the cluster goes back to the view. A manager
// that is drained and has no tasks gets none, because such managers are meant to stay idle. The
// mark of an earlier restore stays.
func (v *View) StraysOf(n *api.Node) api.Strays { return straysOf(v.txn(), n) }

func straysOf(txn source, n *api.Node) api.Strays {
	isDrained := n.GetAvailability() == api.Availability_AVAILABILITY_DRAIN
	hasTasks := slices.ContainsFunc(list[*api.Task](txn, api.Kind_KIND_TASK, byNode, n.GetId()), (*api.Task).Holds)
	if n.EffectiveRole() == api.Role_ROLE_MANAGER && isDrained && !hasTasks {
		return n.GetStrays()
	}
	return max(n.GetStrays(), api.Strays_STRAYS_ON_NODE)
}

// StoppedUnstarted returns a copy, with the order to stop, of each fenced task that its node has
// yet to start. Such a task may have run and been replaced since the view. Its node would start it
// a second time, beside its successor.
func (v *View) StoppedUnstarted() []*api.Task { return stoppedUnstarted(v.txn()) }

func stoppedUnstarted(txn source) (stopped []*api.Task) {
	for t := range every[*api.Task](txn, api.Kind_KIND_TASK) {
		wouldStart := t.GetDesiredState() == api.TaskState_TASK_RUNNING && t.GetStatus().GetState() < api.TaskState_TASK_STARTING
		if wouldStart && Fenced(first[*api.Service](txn, api.Kind_KIND_SERVICE, byID, t.GetServiceId()), t) {
			next := api.Shallow(t)
			next.DesiredState = api.TaskState_TASK_SHUTDOWN
			stopped = append(stopped, next)
		}
	}
	return stopped
}

// keepStrays keeps a command from changing the node's mark. Only a restore may set one.
func keepStrays(x *tx, old, next *api.Node) {
	if x.restores() {
		next.Strays = max(old.GetStrays(), next.GetStrays())
	} else {
		next.Strays = old.GetStrays()
	}
}

// markStraysOfRecovery marks the nodes if the command is a recovery that removes other managers.
// Those may have started tasks which this manager has not heard of. A recovery is one command, and
// has no room for the records of all nodes.
func markStraysOfRecovery(x *tx) {
	actor := x.cmd.GetActor()
	recovers := actor.GetKind() == "system" && actor.GetName() == "recovery"
	removes := func(o *api.Operation) bool { return o.GetDelete().GetKind() == api.Kind_KIND_NODE }
	if x.version() < warden.ExclusiveVersion || !recovers || !slices.ContainsFunc(x.cmd.GetOperations(), removes) {
		return
	}
	for n := range every[*api.Node](x.base, api.Kind_KIND_NODE) {
		if mark := straysOf(x.base, n); mark != n.GetStrays() {
			next := api.Shallow(n)
			next.Strays = mark
			x.amend(api.Kind_KIND_NODE, next)
		}
	}
	for _, next := range stoppedUnstarted(x.base) {
		x.store(api.Kind_KIND_TASK, x.find(api.Kind_KIND_TASK, next.GetId()), next)
	}
}
