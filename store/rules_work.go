package store

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

func (x *tx) ruleService(old, next *api.Service) error {
	spec := next.GetSpec()
	zone := spec.GetTask().GetZone()
	if err := firstError(
		checkID("the service's ID", next.GetId()),
		warden.CheckLabels("labels", spec.GetLabels()),
		x.checkTaskSpec(spec.GetTask()),
		taskspec.CheckService(spec.Orders(), x.version()),
		x.zoneExists(zone)); err != nil {
		return err
	}
	if err := x.filesMayEnter(spec.GetTask(), zone); err != nil {
		return err
	}
	if x.version() >= 3 {
		if err := x.ruleEndpoint(old, next); err != nil {
			return err
		}
	}
	if x.version() >= 4 {
		var had *api.TaskSpec
		if !starts(old, next) {
			had = old.GetSpec().GetTask()
		}
		if err := x.taskPolicy(zone).Check(spec.GetTask(), had); err != nil {
			return err
		}
		if err := spec.GetPlacement().Check(); err != nil {
			return err
		}
	}
	if old == nil {
		next.SpecVersion = 1
		x.ruleUpdate(nil, next)
		return firstError(x.unique(api.Kind_KIND_SERVICE, spec.GetName()), x.room(api.Kind_KIND_SERVICE, warden.ServicesMax))
	}
	if old.GetSpec().GetName() != spec.GetName() {
		return invalid("the name of a service never changes")
	}
	if x.version() >= 4 {
		next.Nodes = old.GetNodes()
		if old.GetSpec().GetMode().Word() != spec.GetMode().Word() {
			return invalid("the mode of a service never changes")
		}
	}
	next.SpecVersion = old.GetSpecVersion()
	if !proto.Equal(old.GetSpec().GetTask(), spec.GetTask()) {
		next.SpecVersion++
	}
	x.ruleUpdate(old, next)
	return nil
}

// starts reports whether the change of a service, nil for a new one, needs new tasks. These have to be what their zone allows today, whatever still
// runs there from before. Other changes, such as fewer replicas, are always possible.
func starts(old, next *api.Service) bool {
	return old == nil || next.GetSpec().GetReplicas() > old.GetSpec().GetReplicas() || api.Changed(next.GetSpec().GetTask(), old.GetSpec().GetTask())
}

func (x *tx) ruleTask(old, next *api.Task) error {
	if err := checkTaskStates(next); err != nil {
		return err
	}
	if next.GetStatus() != nil {
		cutStatus(next.Status)
	}
	x.ran(old, next)
	x.came(old, next)
	if x.version() >= 3 {
		next.Address = old.GetAddress()
	}
	if x.version() >= 4 {
		next.Login = old.GetLogin()
		if err := x.refresh(old, next); err != nil {
			return err
		}
	}
	if old == nil {
		service := as[*api.Service](x.find(api.Kind_KIND_SERVICE, next.GetServiceId()))
		if service == nil || service.GetSpec().GetName() != next.GetServiceName() {
			return warden.Errorf(warden.CodeNotFound, "", "there is no service %s (%s)", warden.Clip(next.GetServiceName()), warden.Clip(next.GetServiceId()))
		}
		if err := firstError(checkID("the task's ID", next.GetId()), x.checkTaskSpec(next.GetSpec()), x.resolved(next.GetSpec())); err != nil {
			return err
		}
		if x.version() >= 3 {
			if err := x.networksOpen(next.GetSpec().GetNetwork().GetNetworks(), next.GetSpec().GetZone()); err != nil {
				return err
			}
		}
	} else {
		now, then := next.GetStatus().GetState(), old.GetStatus().GetState()
		stops := next.GetDesiredState() == api.TaskState_TASK_SHUTDOWN
		switch {
		case stops && (next.GetSpec().GetStopGraceNs() < 0 || next.GetSpec().GetStopGraceNs() > int64(warden.StopGraceMax)):
			return invalid("the stop grace period is out of range")
		case next.GetDesiredState() < old.GetDesiredState():
			return warden.Errorf(warden.CodeConflict, "", "it was told to stop, and a task cannot start again")
		case now < then || then.Ended() && now != then:
			return warden.Errorf(warden.CodeConflict, "", "its state is %s, and a state cannot go back", then.Word())
		case old.GetNodeId() != "" && next.GetNodeId() != old.GetNodeId():
			return warden.Errorf(warden.CodeConflict, "", "it already has a node, and a task cannot move")
		}
		if err := frozen(old, next, func(c *api.Task) {
			c.NodeId, c.DesiredState, c.Status, c.StartAfterNs = old.GetNodeId(), old.GetDesiredState(), old.GetStatus(), old.GetStartAfterNs()
			if x.version() >= 2 {
				c.RunningNs = old.GetRunningNs()
			}
			if x.version() >= 4 {
				c.States = old.GetStates()
			}
			if c.GetSpec() != nil && stops { // in the time that its service gives now
				c.Spec.StopGraceNs = old.GetSpec().GetStopGraceNs()
			}
			if x.version() >= 4 && c.GetRefreshes() != old.GetRefreshes() { // as refresh has checked
				c.Spec, c.Refreshes = old.GetSpec(), old.GetRefreshes()
			}
		}); err != nil {
			return err
		}
	}
	if next.GetNodeId() != "" && old.GetNodeId() == "" {
		return x.place(next)
	}
	return nil
}

// refresh lets a placed task that has not been told to stop have newer versions of the secrets and configs that its node replaces in place, and records what the node will
// get to see (I6).
func (x *tx) refresh(old, next *api.Task) error {
	next.Refreshes = old.GetRefreshes()
	if old.GetNodeId() == "" || next.GetDesiredState() != api.TaskState_TASK_RUNNING || old.GetStatus().GetState().Ended() ||
		proto.Equal(next.GetSpec(), old.GetSpec()) || !api.MayRefresh(old.GetSpec(), next.GetSpec()) {
		return nil
	}
	if err := firstError(x.checkTaskSpec(next.GetSpec()), x.resolved(next.GetSpec()), x.filesMayEnter(next.GetSpec(), next.GetSpec().GetZone())); err != nil {
		return err
	}
	next.Refreshes++
	for _, r := range next.GetSpec().GetSecrets() {
		x.expose(next, r)
	}
	return nil
}

// checkTaskStates checks that states are known and fit one another.
func checkTaskStates(t *api.Task) error {
	state := t.GetStatus().GetState()
	switch {
	case state == api.TaskState_TASK_UNSPECIFIED || api.TaskState_name[int32(state)] == "":
		return invalid("its state is unknown")
	case t.GetDesiredState() != api.TaskState_TASK_RUNNING && t.GetDesiredState() != api.TaskState_TASK_SHUTDOWN:
		return invalid("its desired state is not running or shutdown")
	case t.GetNodeId() == "" && state > api.TaskState_TASK_PENDING && !state.Ended():
		return invalid("it is %s, but has no node", state.Word())
	case t.GetNodeId() != "" && state < api.TaskState_TASK_ASSIGNED:
		return invalid("it is %s, but has a node", state.Word())
	}
	return nil
}

// place judges the placement of next, and records what its node will get to see (I6).
func (x *tx) place(next *api.Task) error {
	noFit := func(format string, args ...any) error { return warden.Errorf(warden.CodeNoFit, "", format, args...) }
	node := as[*api.Node](x.find(api.Kind_KIND_NODE, next.GetNodeId()))
	switch {
	case next.GetStatus().GetState().Ended():
		return noFit("it has ended")
	case next.GetDesiredState() != api.TaskState_TASK_RUNNING:
		return noFit("it was told to stop")
	case node == nil:
		return noFit("there is no node %s", warden.Clip(next.GetNodeId()))
	case x.find(api.Kind_KIND_TOMBSTONE, node.GetId()) != nil:
		return noFit("node %s was removed", node.GetHostname())
	case node.GetAvailability() != api.Availability_AVAILABILITY_ACTIVE:
		return noFit("node %s takes no tasks: its availability is %s", node.GetHostname(), node.GetAvailability().Word())
	case node.GetNextZone() != "":
		return noFit("node %s takes no tasks: it moves to zone %s", node.GetHostname(), node.GetNextZone())
	case next.GetOnlyNode() != "" && next.GetOnlyNode() != node.GetId():
		return noFit("it is for another node")
	case node.GetZone() != next.GetSpec().GetZone():
		return warden.Errorf(warden.CodeWrongZone, "", "node %s is in zone %s, the task is for zone %s",
			node.GetHostname(), node.GetZone(), warden.Clip(next.GetSpec().GetZone()))
	}
	if err := x.fits(node, next); err != nil {
		return err
	}
	if err := x.filesMayEnter(next.GetSpec(), node.GetZone()); err != nil {
		return err
	}
	if x.version() >= 3 {
		if err := x.join(node, next); err != nil {
			return err
		}
	}
	if x.version() >= 4 {
		if err := x.taskPolicy(node.GetZone()).Check(next.GetSpec(), nil); err != nil {
			return err
		}
		if err := x.fewEnough(node, next); err != nil {
			return err
		}
		if err := x.separate(node, next); err != nil {
			return err
		}
		if err := x.accompany(node, next); err != nil {
			return err
		}
		if err := x.hasGeneric(node, next); err != nil {
			return err
		}
		if err := x.takeVolumes(node, next); err != nil {
			return err
		}
	}
	for _, r := range next.GetSpec().GetSecrets() {
		x.expose(next, r)
	}
	if x.version() >= 4 && node.GetDescription().GetApplyVersion() >= warden.ContainersVersion { // an older one could not use the password
		if next.Login = x.login(next.GetSpec().GetImage(), node.GetZone()); next.Login != nil {
			x.expose(next, next.Login)
		}
	}
	return nil
}

// taskPolicy returns what tasks of the zone may be.
func (x *tx) taskPolicy(zone string) *api.TaskPolicy {
	return first[*api.Zone](x.txn, api.Kind_KIND_ZONE, byName, zone).GetTaskPolicy()
}

// join checks, from apply version 3 on, that the task can have its network on the node. A task with its own network gets one of the node's addresses.
func (x *tx) join(node *api.Node, next *api.Task) error {
	zone := first[*api.Zone](x.txn, api.Kind_KIND_ZONE, byName, node.GetZone())
	if zone.GetHostNetworkForbidden() && next.GetSpec().SharesHostNetwork() {
		return errHostForbidden(zone)
	}
	if !next.GetSpec().OwnNetwork() {
		return nil
	}
	if !node.Connects() {
		return warden.Errorf(warden.CodeNoFit, "", "node %s cannot connect tasks to networks", node.GetHostname())
	}
	if err := x.networksOpen(next.GetSpec().GetNetwork().GetNetworks(), node.GetZone()); err != nil {
		return err
	}
	var err error
	if next.Address, err = x.next(x.nodeHolder(node.GetId())); err != nil {
		return warden.Hint(warden.Errorf(warden.CodeNoFit, "", "node %s has no address for it: %w", node.GetHostname(), err), warden.HintOf(err))
	}
	return nil
}

// fits refuses a task beyond what the node has. A node that has not said what it has takes no reservations.
func (x *tx) fits(node *api.Node, t *api.Task) error {
	held := x.load(node.GetId())
	if held.tasks >= warden.AssignTasksMax {
		return warden.Errorf(warden.CodeNoFit, "", "node %s has %d tasks, which is the limit", node.GetHostname(), held.tasks)
	}
	for _, r := range []struct {
		what               string
		wanted, used, have int64
	}{
		{"nano CPUs", t.GetSpec().GetResources().GetReserveNanoCpus(), held.nanoCPUs, node.GetDescription().GetNanoCpus()},
		{"bytes of memory", t.GetSpec().GetResources().GetReserveMemoryBytes(), held.memoryBytes, node.GetDescription().GetMemoryBytes()},
	} {
		if r.wanted > 0 && r.wanted > r.have-r.used {
			return warden.Errorf(warden.CodeNoFit, "", "node %s has %d of %d %s free; the task reserves %d",
				node.GetHostname(), max(0, r.have-r.used), r.have, r.what, r.wanted)
		}
	}
	return nil
}

// hasGeneric refuses a task that reserves more generic resources than the node has free. Cost where it reserves some: a look at each task of the node.
func (x *tx) hasGeneric(node *api.Node, t *api.Task) error {
	wanted := t.GetSpec().GetResources().GetGeneric()
	if len(wanted) == 0 {
		return nil
	}
	used := make(map[string]int64)
	for o := range each[*api.Task](x.txn, api.Kind_KIND_TASK, byNode, node.GetId()) {
		if o.Holds() {
			for kind, n := range o.GetSpec().GetResources().GetGeneric() {
				used[kind] += n
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(wanted)) {
		if have := node.GetDescription().GetGenericResources()[kind]; wanted[kind] > have-used[kind] {
			return warden.Errorf(warden.CodeNoFit, "", "node %s has %d of %d %s free; the task reserves %d", node.GetHostname(), max(0, have-used[kind]), have, kind, wanted[kind])
		}
	}
	return nil
}

// fewEnough refuses a task where the node has as many of the service as that wants on one.
func (x *tx) fewEnough(node *api.Node, t *api.Task) error {
	service := as[*api.Service](x.find(api.Kind_KIND_SERVICE, t.GetServiceId()))
	most := int(service.GetSpec().GetPlacement().GetReplicasMaxPerNode())
	if most > 0 && x.copies(t.GetServiceId())[node.GetId()] >= most {
		return warden.Errorf(warden.CodeNoFit, "", "node %s has %d tasks of service %s, which wants no more on one node", node.GetHostname(), most, t.GetServiceName())
	}
	return nil
}

// ruleDeleteTask keeps a task that its node may still run.
func (x *tx) ruleDeleteTask(old *api.Task) error {
	if old.Holds() && x.find(api.Kind_KIND_NODE, old.GetNodeId()) != nil {
		return warden.Errorf(warden.CodeInUse, "", "its node may still run it: its state is %s", old.GetStatus().GetState().Word())
	}
	return nil
}

// reportTask moves a task's state forward. Reports that are late, false or out of range are skipped: they cross with
// commands, and no node can spoil a batch with others' reports.
func (x *tx) reportTask(r *api.ReportTask) {
	old := as[*api.Task](x.find(api.Kind_KIND_TASK, r.GetTaskId()))
	state := r.GetStatus().GetState()
	switch then := old.GetStatus().GetState(); {
	case old == nil || old.GetNodeId() == "" || old.GetNodeId() != r.GetNodeId():
		return
	case x.find(api.Kind_KIND_NODE, r.GetNodeId()) == nil || x.find(api.Kind_KIND_TOMBSTONE, r.GetNodeId()) != nil:
		return
	case api.TaskState_name[int32(state)] == "" || state < then || then.Ended():
		return
	}
	next := api.Shallow(old)
	next.Status = r.GetStatus()
	cutStatus(next.Status)
	if x.version() >= 4 { // a daemon that has started again does not know what the last one has carried out
		next.Status.Refreshes = min(max(next.Status.GetRefreshes(), old.GetStatus().GetRefreshes()), old.GetRefreshes())
	}
	x.ran(old, next)
	x.came(old, next)
	if !proto.Equal(old.GetStatus(), next.GetStatus()) {
		x.store(api.Kind_KIND_TASK, old, next)
	}
}

// ran sets since when the task runs; where an older rule has not, its last change was that.
func (x *tx) ran(old, next *api.Task) {
	if x.version() < 2 {
		return
	}
	next.RunningNs = old.GetRunningNs()
	switch runs := api.TaskState_TASK_RUNNING; {
	case next.RunningNs != 0:
	case old.GetStatus().GetState() == runs:
		next.RunningNs = old.GetMeta().GetUpdatedNs()
	case next.GetStatus().GetState() == runs:
		next.RunningNs = x.now
	}
}

// came notes, from apply version 4 on, when the task came to its state, where that is another than before. What the proposer says of it does not count.
func (x *tx) came(old, next *api.Task) {
	if x.version() < 4 {
		return
	}
	next.States = old.GetStates()
	if state := next.GetStatus().GetState(); old == nil || state != old.GetStatus().GetState() {
		had := next.States
		next.States = make([]*api.StateTime, len(had)+1) // no room for more, and none that other versions of the record have
		copy(next.States, had)
		next.States[len(had)] = x.moments.at(state, x.now)
	}
}

func cutStatus(s *api.TaskStatus) {
	s.Message, s.Error = warden.Cut(s.GetMessage(), statusTextMax), warden.Cut(s.GetError(), statusTextMax)
}
