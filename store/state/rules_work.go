package state

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

func ruleService(x *tx, old, next *api.Service) error {
	spec := next.GetSpec()
	zone := spec.GetTask().GetZone()
	if err := cmp.Or(
		checkID("the service's ID", next.GetId()),
		warden.CheckLabels("labels", spec.GetLabels()),
		checkTaskSpec(x, spec.GetTask()),
		taskspec.CheckService(spec.Orders(), x.version()),
		zoneExists(x, zone)); err != nil {
		return err
	}
	if err := filesMayEnter(x, spec.GetTask(), zone); err != nil {
		return err
	}
	if x.version() >= warden.NetworksVersion {
		if err := ruleEndpoint(x, old, next); err != nil {
			return err
		}
	}
	if x.version() >= warden.IdentityVersion {
		if err := spec.GetTask().CheckIdentity(spec.GetName()); err != nil {
			return err
		}
	}
	if x.version() >= warden.ReloadVersion {
		if err := spec.CheckReload(); err != nil {
			return err
		}
	}
	if x.version() >= warden.ExclusiveVersion {
		if err := spec.CheckExclusive(); err != nil {
			return err
		}
	}
	if x.version() >= warden.ContainersVersion {
		var had *api.TaskSpec
		if !starts(x, old, next) {
			had = old.GetSpec().GetTask()
		}
		if err := taskPolicy(x, zone).CheckFor(spec.GetName(), x.version(), spec.GetTask(), had); err != nil {
			return err
		}
		if err := spec.GetPlacement().Check(); err != nil {
			return err
		}
	}
	if x.version() >= warden.DockerFieldsVersion {
		if err := taskspec.CheckDockerFields(spec.GetDockerFields()); err != nil {
			return err
		}
	}
	if err := cmp.Or(ruleRun(x, old, next), ruleRounds(x, old, next)); err != nil {
		return err
	}
	ruleProtected(x, x.zoneNamed(zone), next)
	ruleServiceVolumes(x, old, next)
	keepCounts(x, old, next)
	keepAnswers(x, old, next)
	keepRetried(x, old, next)
	if old == nil {
		next.SpecVersion = 1
		ruleUpdate(x, nil, next)
		keepPins(x, nil, next)
		keepPeak(x, nil, next)
		return cmp.Or(x.unique(api.Kind_KIND_SERVICE, spec.GetName()), x.room(api.Kind_KIND_SERVICE, warden.ServicesMax),
			ruleDeploy(x, nil, next))
	}
	if err := ruleRename(x, old, next); err != nil {
		return err
	}
	if x.version() >= warden.ModesVersion {
		next.Nodes = old.GetNodes()
		if old.GetSpec().GetMode().Word() != spec.GetMode().Word() {
			return invalid("the mode of a service never changes")
		}
	}
	next.SpecVersion = old.GetSpecVersion()
	if !proto.Equal(old.GetSpec().GetTask(), spec.GetTask()) {
		next.SpecVersion++
	}
	ruleUpdate(x, old, next)
	keepPins(x, old, next)
	keepPeak(x, old, next)
	return ruleDeploy(x, old, next)
}

// starts reports whether the change of a service needs new tasks. old is nil for a new service. New
// tasks must satisfy the current policy of their zone, even if older tasks that violate it are
// still running. Other changes, such as fewer replicas, are always allowed.
func starts(x *tx, old, next *api.Service) bool {
	if old == nil {
		return true
	}
	scalesUp := next.GetSpec().GetReplicas() > old.GetSpec().GetReplicas()
	startsContainer := x.stopped(old) && !x.stopped(next)
	if scalesUp || startsContainer {
		return true
	}
	differsFromNext := x.changes(next.GetSpec().GetTask())
	return differsFromNext(old.GetSpec().GetTask())
}

// changes is api.Changes under the rules in force. An older manager stores the fields that it does
// not know, but does not compare them.
func (x *tx) changes(want *api.TaskSpec) func(has *api.TaskSpec) bool {
	if x.version() >= warden.ReloadVersion {
		return api.Changes(want)
	}
	known := func(s *api.TaskSpec) *api.TaskSpec {
		if len(s.GetReloadCommand()) > 0 || s.GetExclusive() || s.GetLeaseNs() != 0 {
			s = api.Shallow(s)
			s.ReloadCommand, s.Exclusive, s.LeaseNs = nil, false, 0
		}
		if x.version() < warden.JobLimitsVersion && s.GetTimeoutNs() != 0 {
			s = api.Shallow(s)
			s.TimeoutNs = 0
		}
		if x.version() < max(warden.LogForwardVersion, warden.RoundsVersion) && (s.GetLogForward() != nil || s.GetMakes() != nil) {
			s = api.Shallow(s)
			s.LogForward, s.Makes = nil, nil
		}
		if x.version() < warden.IdentityVersion && s.GetIdentity() != nil {
			s = api.Shallow(s)
			s.Identity = nil
		}
		hasProgramFields := s.GetEdition() != 0 || s.GetTemplates() || s.GetLogs() != nil || len(s.GetServiceLabels()) > 0
		if x.version() < warden.ProgramsVersion && hasProgramFields {
			s = api.Shallow(s)
			s.Edition, s.Templates, s.Logs, s.ServiceLabels = 0, false, nil, nil
		}
		return s
	}
	changed := api.Changes(known(want))
	return func(has *api.TaskSpec) bool { return changed(known(has)) }
}

func ruleTask(x *tx, old, next *api.Task) error {
	if err := checkTaskStates(next); err != nil {
		return err
	}
	if next.GetStatus() != nil {
		cutStatus(next.Status)
	}
	noteRunningTime(x, old, next)
	noteStateTime(x, old, next)
	if x.version() >= warden.NetworksVersion {
		next.Address = old.GetAddress()
	}
	if x.version() >= warden.ContainersVersion {
		next.Login = old.GetLogin()
	}
	if x.version() >= warden.ProgramsVersion {
		next.Node = old.GetNode()
	}
	if x.version() >= warden.LostVolumesVersion {
		next.ExpectedVolumes = old.GetExpectedVolumes()
	}
	if x.version() >= warden.ReloadVersion {
		next.IdentityStart = old.GetIdentityStart()
	}
	if x.version() >= warden.RefreshVersion {
		if err := refreshTask(x, old, next); err != nil {
			return err
		}
	}
	if x.version() >= warden.PullVersion {
		if err := ruleNextImage(x, old, next); err != nil {
			return err
		}
	}
	if old == nil {
		service := x.service(next.GetServiceId())
		if service == nil || service.GetSpec().GetName() != next.GetServiceName() {
			return warden.Errorf(warden.CodeNotFound, "", "there is no service %s (%s)", warden.Clip(next.GetServiceName()), warden.Clip(next.GetServiceId()))
		}
		if err := cmp.Or(checkID("the task's ID", next.GetId()), checkTaskSpec(x, next.GetSpec()), checkResolved(x, next.GetSpec())); err != nil {
			return err
		}
		if x.version() >= warden.NetworksVersion {
			if err := networksOpen(x, next.GetSpec().GetNetwork().GetNetworks(), next.GetSpec().GetZone()); err != nil {
				return err
			}
		}
		// A restart after a failure sets both fields. One after a success sets only the first.
		if next.GetStartAfterNs() != 0 && next.GetRestarts() != 0 {
			count(x, next, func(c *api.ServiceCounts) { c.Restarts++ })
		}
	} else {
		now, then := next.GetStatus().GetState(), old.GetStatus().GetState()
		stops := next.GetDesiredState() == api.TaskState_TASK_SHUTDOWN
		switch {
		case stops && (next.GetSpec().GetStopGraceNs() < 0 || next.GetSpec().GetStopGraceNs() > int64(warden.StopGraceMax)):
			return invalid("the stop grace period is out of range")
		case next.GetDesiredState() < old.GetDesiredState():
			return warden.Errorf(warden.CodeConflict, "", "the task was told to stop and cannot be started again")
		case now < then, then.Ended() && now != then:
			return warden.Errorf(warden.CodeConflict, "", "its state is %s, and a state cannot go back", then.Word())
		case old.GetNodeId() != "" && next.GetNodeId() != old.GetNodeId():
			return warden.Errorf(warden.CodeConflict, "", "the task already has a node and cannot move")
		}
		if err := frozen(old, next, func(c *api.Task) {
			c.NodeId, c.DesiredState, c.Status, c.StartAfterNs = old.GetNodeId(), old.GetDesiredState(), old.GetStatus(), old.GetStartAfterNs()
			if x.version() >= warden.UpdatesVersion {
				c.RunningNs = old.GetRunningNs()
			}
			if x.version() >= warden.StateTimesVersion {
				c.States = old.GetStates()
			}
			if x.version() >= warden.SilenceVersion {
				c.AbsentSinceNs, c.Bypassed = old.GetAbsentSinceNs(), old.GetBypassed()
			}
			if x.version() >= warden.PullVersion {
				c.NextImage = old.GetNextImage()
			}
			// A task that is told to stop may take the current grace period of its service.
			if c.GetSpec() != nil && stops {
				c.Spec.StopGraceNs = old.GetSpec().GetStopGraceNs()
			}
			// refreshTask has already checked the new spec
			if x.version() >= warden.RefreshVersion && c.GetRefreshes() != old.GetRefreshes() {
				c.Spec, c.Refreshes = old.GetSpec(), old.GetRefreshes()
			}
		}); err != nil {
			return err
		}
	}
	if next.GetNodeId() != "" && old.GetNodeId() == "" {
		return placeTask(x, next)
	}
	return nil
}

// refreshTask lets a placed task that has not been told to stop move to newer versions of the
// secrets and configs that its node replaces in place. It records the exposure of the new secret
// versions to the node (invariant I6).
func refreshTask(x *tx, old, next *api.Task) error {
	next.Refreshes = old.GetRefreshes()
	placed := old.GetNodeId() != ""
	goesOn := next.GetDesiredState() == api.TaskState_TASK_RUNNING && !old.GetStatus().GetState().Ended()
	if !placed || !goesOn {
		return nil
	}
	if proto.Equal(next.GetSpec(), old.GetSpec()) || !api.MayRefresh(old.GetSpec(), next.GetSpec()) {
		return nil
	}
	if err := cmp.Or(checkTaskSpec(x, next.GetSpec()), checkResolved(x, next.GetSpec()),
		filesMayEnter(x, next.GetSpec(), next.GetSpec().GetZone())); err != nil {
		return err
	}
	next.Refreshes++
	for _, r := range next.GetSpec().GetSecrets() {
		expose(x, next, r)
	}
	return nil
}

// placeTask checks that the task next may run on its node. It assigns the task's address, volumes
// and registry login, and records the exposure of its secrets to the node (invariant I6).
func placeTask(x *tx, next *api.Task) error {
	noFit := func(format string, args ...any) error { return warden.Errorf(warden.CodeNoFit, "", format, args...) }
	node := x.node(next.GetNodeId())
	switch {
	case next.GetStatus().GetState().Ended():
		return noFit("the task has ended")
	case next.GetDesiredState() != api.TaskState_TASK_RUNNING:
		return noFit("the task was told to stop")
	case node == nil:
		return noFit("there is no node %s", warden.Clip(next.GetNodeId()))
	case x.find(api.Kind_KIND_TOMBSTONE, node.GetId()) != nil:
		return noFit("node %s was removed", node.GetHostname())
	case node.GetAvailability() != api.Availability_AVAILABILITY_ACTIVE:
		return noFit("node %s takes no tasks: its availability is %s", node.GetHostname(), node.GetAvailability().Word())
	case node.GetNextZone() != "":
		return noFit("node %s takes no tasks: it is moving to zone %s", node.GetHostname(), node.GetNextZone())
	case next.GetOnlyNode() != "" && next.GetOnlyNode() != node.GetId():
		return noFit("the task is meant for another node")
	case node.GetZone() != next.GetSpec().GetZone():
		return warden.Errorf(warden.CodeWrongZone, "", "node %s is in zone %s, the task is for zone %s",
			node.GetHostname(), node.GetZone(), warden.Clip(next.GetSpec().GetZone()))
	}
	if err := cmp.Or(checkStart(x, next), checkCapitals(x, node, next), checkTaskIdentity(x, node, next), checkCapacity(x, node, next)); err != nil {
		return err
	}
	if err := noteNodeFacts(x, node, next); err != nil {
		return err
	}
	if err := cmp.Or(filesMayEnter(x, next.GetSpec(), node.GetZone()), checkOneWriter(x, next)); err != nil {
		return err
	}
	if x.version() >= warden.NetworksVersion {
		if err := joinNetworks(x, node, next); err != nil {
			return err
		}
	}
	if x.version() >= warden.ContainersVersion {
		if err := taskPolicy(x, node.GetZone()).CheckFor(next.GetServiceName(), x.version(), next.GetSpec(), nil); err != nil {
			return err
		}
		if err := checkReplicasPerNode(x, node, next); err != nil {
			return err
		}
		if err := checkAntiAffinities(x, node, next); err != nil {
			return err
		}
		if err := checkAffinities(x, node, next); err != nil {
			return err
		}
		if err := checkGenericResources(x, node, next); err != nil {
			return err
		}
		if err := takeVolumes(x, node, next); err != nil {
			return err
		}
	}
	noteIdentity(x, next)
	for _, r := range next.GetSpec().GetSecrets() {
		expose(x, next, r)
	}
	// An older node could not use a registry login, so it must not get the password.
	if x.version() >= warden.ContainersVersion && node.GetDescription().GetApplyVersion() >= warden.ContainersVersion {
		next.Login = loginForImage(x, next.GetSpec().GetImage(), node.GetZone())
		if next.Login != nil {
			expose(x, next, next.Login)
		}
	}
	return nil
}

// taskPolicy returns the zone's restrictions on tasks.
func taskPolicy(x *tx, zone string) *api.TaskPolicy {
	return x.zoneNamed(zone).GetTaskPolicy()
}

// joinNetworks checks that the node can provide the task's network. A task with its own network
// namespace gets one of the node's addresses.
func joinNetworks(x *tx, node *api.Node, next *api.Task) error {
	zone := x.zoneNamed(node.GetZone())
	if api.RefusesHostNetwork(x.version(), zone, next.GetServiceName(), next.GetSpec()) {
		return api.HostNetworkRefusal(zone.GetName(), zone, next.GetServiceName())
	}
	if zone.GetTaskPolicy().At(x.version()).GetEgressListed() && node.GetDescription().GetApplyVersion() < warden.EgressVersion {
		return warden.Errorf(warden.CodeNoFit, "", "node %s is too old for the egress list of zone %s", node.GetHostname(), zone.GetName())
	}
	if !next.GetSpec().OwnNetwork() {
		return nil
	}
	if !node.Connects() {
		return warden.Errorf(warden.CodeNoFit, "", "node %s cannot connect tasks to networks", node.GetHostname())
	}
	if err := networksOpen(x, next.GetSpec().GetNetwork().GetNetworks(), node.GetZone()); err != nil {
		return err
	}
	var err error
	next.Address, err = assignAddress(x, x.nodeHolder(node.GetId()))
	if err != nil {
		return warden.Hint(warden.Errorf(warden.CodeNoFit, "", "node %s has no address for the task: %w", node.GetHostname(), err), warden.HintOf(err))
	}
	return nil
}

// checkCapacity refuses a task if the node has reached its limit of tasks, or lacks the CPU or
// memory that the task reserves. A node that has not reported its resources accepts no
// reservations.
func checkCapacity(x *tx, node *api.Node, t *api.Task) error {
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

// checkGenericResources refuses a task that reserves more generic resources than the node has free.
// If the task reserves any, the check scans the node's tasks.
func checkGenericResources(x *tx, node *api.Node, t *api.Task) error {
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

// checkReplicasPerNode refuses a task if the node already holds the service's maximum number of
// replicas per node.
func checkReplicasPerNode(x *tx, node *api.Node, t *api.Task) error {
	service := x.service(t.GetServiceId())
	most := int(service.GetSpec().GetPlacement().GetReplicasMaxPerNode())
	if most <= 0 {
		return nil
	}
	copies := 0
	for other, n := range x.kinOn(node) {
		if other.service == t.GetServiceId() {
			copies += n
		}
	}
	if copies >= most {
		return warden.Errorf(warden.CodeNoFit, "", "node %s has %d tasks of service %s, which is the service's limit per node", node.GetHostname(), most, t.GetServiceName())
	}
	return nil
}

// ruleDeleteTask refuses to remove a task that may still be running on its node.
func ruleDeleteTask(x *tx, old *api.Task) error {
	fenced := x.version() >= warden.ExclusiveVersion && old.GetSpec().NeedsFence()
	if old.Holds() && (fenced || x.find(api.Kind_KIND_NODE, old.GetNodeId()) != nil) {
		return warden.Errorf(warden.CodeInUse, "", "the task may still be running on its node: its state is %s", old.GetStatus().GetState().Word())
	}
	return nil
}

// reportTask moves a task's state forward. It silently skips a report that is late, invalid or from
// the wrong node. Reports can race with other commands, and one node must not fail a command that
// also carries the reports of other nodes.
func reportTask(x *tx, r *api.ReportTask) {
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
	// The count never decreases, because a restarted daemon does not know which refreshes it
	// carried out before.
	if x.version() >= warden.RefreshVersion {
		next.Status.Refreshes = min(max(next.Status.GetRefreshes(), old.GetStatus().GetRefreshes()), old.GetRefreshes())
	}
	noteRunningTime(x, old, next)
	noteStateTime(x, old, next)
	reportVolumes(x, old, next)
	if state == api.TaskState_TASK_FAILED && next.Status.GetOutOfMemory() {
		count(x, next, func(c *api.ServiceCounts) { c.MemoryKills++ })
	}
	if !proto.Equal(old.GetStatus(), next.GetStatus()) {
		x.store(api.Kind_KIND_TASK, old, next)
	}
}

// noteRunningTime records when the task began to run. If the task was already running under rules
// that did not record this time, the time of its last change is used.
func noteRunningTime(x *tx, old, next *api.Task) {
	if x.version() < warden.UpdatesVersion {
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

// noteStateTime appends the time of the command to the task's state times if the task enters a new
// state. It ignores the state times that the proposer sent.
func noteStateTime(x *tx, old, next *api.Task) {
	if x.version() < warden.StateTimesVersion {
		return
	}
	next.States = old.GetStates()
	if state := next.GetStatus().GetState(); old == nil || state != old.GetStatus().GetState() {
		had := next.States
		// The new slice has no spare capacity and shares no array with older versions of the
		// record.
		next.States = make([]*api.StateTime, len(had)+1)
		copy(next.States, had)
		next.States[len(had)] = x.moments.At(state, x.now)
	}
}

func cutStatus(s *api.TaskStatus) {
	s.Message, s.Error = warden.Cut(s.GetMessage(), statusTextMax), warden.Cut(s.GetError(), statusTextMax)
	s.Reloading, s.Pull = s.CutReloading(), s.CutPull()
}

// checkTaskStates checks that the task's state and desired state are valid, and that the state
// agrees with whether the task has a node.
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
