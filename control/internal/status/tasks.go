package status

import (
	"cmp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/report"
	"warden/control/internal/volumes"
	"warden/internal/clients/finding"
	"warden/store"
)

// roundStart is how long the tasks of a round may take to start before they count as missing.
// Otherwise the status would be unwell at the beginning of each round.
const roundStart = time.Minute

// reportTasks counts the running and the desired tasks, and reports why the others do not run.
func reportTasks(r report.Status, v *store.View, now time.Time) {
	paused := volumes.Paused(v, now)
	var lacking *api.Service // the first one
	for _, sv := range v.Services() {
		wanted, running := int(sv.Wanted()), 0
		for t := range v.BySlot(sv.Id, 0) {
			if sv.Exited(t) {
				wanted = 0
			}
			if t.DesiredState != api.TaskState_TASK_RUNNING || sv.Exited(t) {
				continue
			}
			switch state := t.GetStatus().GetState(); {
			case state == api.TaskState_TASK_RUNNING && !t.Absent():
				running++
			case state == api.TaskState_TASK_COMPLETE:
				// The task completed. If it is to run again, its replacement is counted.
				wanted--
			case paused[t.Id] != nil:
				wanted--
			default:
				reportProblem(r, t)
			}
		}
		if r := sv.GetRounds(); r.GetOpen() != 0 && now.Sub(time.Unix(0, r.BegunNs)) < roundStart {
			wanted = min(wanted, running)
		}
		wanted = max(wanted, 0)
		r.TasksWanted += uint32(wanted)
		r.TasksRunning += uint32(min(running, wanted))
		if running < wanted {
			lacking = cmp.Or(lacking, sv)
		}
	}
	if lacking != nil {
		r.Add(finding.TasksMissing, clusterhealth.AboutTasks(r.StatusReply)).About[finding.Service] = lacking.Spec.Name
	}
}

func reportProblem(r report.Status, t *api.Task) {
	if len(r.StatusReply.Problems) >= report.ProblemsMax {
		return
	}
	why := cmp.Or(t.GetStatus().GetError(), t.GetStatus().GetMessage())
	if t.Absent() {
		why = t.Reason()
	}
	r.StatusReply.Problems = append(r.StatusReply.Problems, &api.TaskProblem{
		TaskId: t.Id, ServiceName: t.ServiceName, Slot: t.Slot, State: t.ShownState(), Reason: why,
	})
}

// pausedUpdates names the services whose update is paused. For the first one, it gives the reason
// and says what to do.
func pausedUpdates(v *store.View) (found finding.List) {
	var names []string
	var first *api.Service
	for _, s := range v.Services() {
		if s.GetUpdateStatus().GetState().Paused() {
			names, first = append(names, s.Spec.Name), cmp.Or(first, s)
		}
	}
	if first == nil {
		return nil
	}
	hint := first.PauseHint(v.Zone(first.Spec.GetTask().GetZone()).GetGuard() != nil)
	found.Add(finding.UpdatePaused, names, first.UpdateStatus.Message, hint).About[finding.Service] = first.Spec.Name
	return found
}

// sharedRoots names the services with tasks whose root user is also root on their node. Pure.
func sharedRoots(v *store.View) []string {
	shares := map[string]bool{}
	for _, n := range v.Nodes() {
		if slices.ContainsFunc(n.GetDescription().GetAbilities(), (*api.Ability).GetSharesRoot) {
			shares[n.Id] = true
		}
	}
	if len(shares) == 0 {
		return nil
	}
	var names []string
	for _, s := range v.Services() {
		if t := s.GetSpec().GetTask(); t.GetContainer().GetConfinement() != api.Confinement_CONFINEMENT_ORDINARY ||
			warden.KindOf(t.GetImage()) == warden.KindHost {
			continue
		}
		if slices.ContainsFunc(v.TasksByService(s.Id), func(t *api.Task) bool { return t.Holds() && shares[t.NodeId] }) {
			names = append(names, s.Spec.Name)
		}
	}
	return names
}
