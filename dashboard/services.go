package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"warden/api"
	"warden/dockerspec"
)

// waitsShown is the most reasons for which a row says that tasks wait.
const waitsShown = 5

// serviceRows returns the rows of the services and of their tasks.
func (s *scene) serviceRows() (services map[string]serviceRow, tasks map[string]any) {
	services, tasks = make(map[string]serviceRow, len(s.services)), map[string]any{}
	for id, sv := range s.services {
		services[id] = s.serviceRow(sv)
	}
	for _, lines := range s.tasks {
		for i, l := range lines {
			if t := taskOf(l); t.GetDesiredState() == api.TaskState_TASK_RUNNING && !s.hasExited(t) || t.Holds() {
				tasks[t.GetId()] = taskRow{
					Service: t.GetServiceId(), Node: t.GetNodeId(), Slot: t.GetSlot(), State: stateOf(t),
					Stopping: t.GetDesiredState() != api.TaskState_TASK_RUNNING, Outdated: l.Current != nil && !l.GetCurrent(), Why: whyNotRunning(lines[i:]),
				}
			}
		}
	}
	return services, tasks
}

// stateOf returns the state of a task, such as "pending" or "running". A task that waits out its
// restart delay does not lack a node. It is "restarting" after a failure, and otherwise "resting".
func stateOf(t *api.Task) string {
	switch st := t.GetStatus(); {
	case t.GetNodeId() != "" || t.GetStartAfterNs() == 0 || st.GetReasonClass() != "" || st.GetState().Ended():
		return t.ShownState()
	case t.GetRestarts() > 0:
		return "restarting"
	}
	return "resting"
}

// isContainer reports whether the service is a container of `docker run`.
func isContainer(sv *api.Service) bool { return sv.GetSpec().GetRun() != nil }

func isStopped(sv *api.Service) bool { return sv.GetSpec().GetRun().GetStopped() }

// hasExited reports whether the task belongs to a container that has ended, which is no problem.
// Service.Exited needs a part of the spec that the task's line lacks.
func (s *scene) hasExited(t *api.Task) bool {
	sv := s.services[t.GetServiceId()]
	return isContainer(sv) && sv.Exited(&api.Task{Status: t.GetStatus(), Spec: s.specOf(t)})
}

func (s *scene) serviceRow(sv *api.Service) serviceRow {
	spec := sv.GetSpec()
	row := serviceRow{
		Name: spec.GetName(), Zone: spec.GetTask().GetZone(), Stack: spec.GetLabels()[dockerspec.StackLabel], Image: spec.GetTask().GetImage(),
		Mode: strings.ReplaceAll(spec.GetMode().Word(), "-", " "), Wanted: sv.Wanted(), Rounds: s.roundsOf(sv), LogHidden: !s.mayReadLog(sv),
	}
	if isContainer(sv) {
		row.Mode = "container"
	}
	for _, p := range sv.GetPorts() {
		row.Ports = append(row.Ports, portRow{Published: p.GetPublished(), Target: p.GetTarget(), Protocol: p.GetProtocol().Word(),
			Mode: p.GetMode().Word(), Zones: sv.Answers(p)})
	}
	var updated uint64
	waits, lines := map[waitRow]int{}, s.tasks[sv.GetId()]
	for i, l := range lines {
		t := taskOf(l)
		if s.hasExited(t) {
			row.Wanted = 0
			continue
		}
		if t.GetDesiredState() != api.TaskState_TASK_RUNNING {
			continue
		}
		if l.GetCurrent() && !t.Absent() {
			updated++
		}
		switch state := t.GetStatus().GetState(); {
		case state == api.TaskState_TASK_RUNNING && !t.Absent():
			row.Running++
		case state == api.TaskState_TASK_COMPLETE:
			row.Done++
		default:
			waits[waitRow{State: stateOf(t), Why: whyNotRunning(lines[i:])}]++
		}
	}
	for w, n := range waits {
		row.Waits = append(row.Waits, waitRow{n, w.State, w.Why})
	}
	slices.SortFunc(row.Waits, func(a, b waitRow) int {
		return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.State, b.State), cmp.Compare(a.Why, b.Why))
	})
	row.Waits = row.Waits[:min(len(row.Waits), waitsShown)]
	row.Update = s.updateOf(sv, updated)
	s.addReach(&row, sv)
	return row
}

// whyNotRunning explains the first task of the lines, which are in the order of api.CompareTasks. A
// task that replaces a failed task also gets the reason of that failure.
func whyNotRunning(lines []*api.Line) string {
	t := taskOf(lines[0])
	if t.Absent() {
		return t.Reason()
	}
	if t.GetStatus().GetState() == api.TaskState_TASK_RUNNING {
		return ""
	}
	why := reasonOf(t)
	if len(lines) == 1 || t.GetStatus().GetState().Ended() {
		return why
	}
	before := taskOf(lines[1])
	if before.GetSlot() != t.GetSlot() || before.GetOnlyNode() != t.GetOnlyNode() || !before.Failed() {
		return why
	}
	return strings.TrimPrefix(why+"; the task before failed: "+reasonOf(before), "; ")
}

// updateOf returns nil unless an update runs, is paused or was rolled back. The first rollout of a
// new service, and the start or stop of a container, count only while they are paused.
func (s *scene) updateOf(sv *api.Service, updated uint64) *updateRow {
	st := sv.GetUpdateStatus()
	switch state := st.GetState(); {
	case state == api.UpdateState_UPDATE_UNSPECIFIED, state == api.UpdateState_UPDATE_COMPLETED:
		return nil
	case !state.Paused() && (isContainer(sv) || st.GetStartedNs() == sv.GetMeta().GetCreatedNs()):
		return nil
	}
	return &updateRow{
		State: strings.ReplaceAll(st.GetState().Word(), "_", " "), Paused: st.GetState().Paused(),
		Updated: min(updated, sv.Wanted()), Total: sv.Wanted(), Started: millis(st.GetStartedNs()), Message: s.whyUpdateFailed(sv),
	}
}

// specsInUse returns the spec of the service, followed by the earlier specs of its tasks.
func (s *scene) specsInUse(sv *api.Service) []*api.TaskSpec {
	earlier := map[uint64]*api.TaskSpec{}
	for _, l := range s.tasks[sv.GetId()] {
		if t := taskOf(l); t.Holds() && t.GetSpecVersion() != sv.GetSpecVersion() && s.specOf(t) != nil {
			earlier[t.GetSpecVersion()] = s.specOf(t)
		}
	}
	specs := []*api.TaskSpec{sv.GetSpec().GetTask()}
	for _, version := range slices.Sorted(maps.Keys(earlier)) {
		specs = append(specs, earlier[version])
	}
	return specs
}
