package authority

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// serviceFiles lists the tasks of one service that may not be using their newest files, by cause.
// Each list is sorted by slot.
type serviceFiles struct {
	id, name string
	service  *api.Service // nil if the service was removed, and its tasks are still stopping

	exposed      []*api.Task // may trust a stolen CA that has left the bundle
	awaited      []*api.Task // hold up a change of the CA until they are replaced
	due          []*api.Task // must be replaced because of their first files
	unset        []*api.Task // have no setting for a new identity
	svidUnread   []*api.Task
	bundleUnread []*api.Task
	unwatched    []*api.Task
	failed       []*api.Task // the reload command has failed

	need firstfiles.Need // the most urgent one among due
}

// filesByService describes the services that have a task with an identity or with a report on
// reloading, sorted by name. It costs one pass over the tasks. Pure.
func filesByService(v *store.View, now time.Time) []*serviceFiles {
	tasks := slices.DeleteFunc(slices.Clone(v.Tasks()), func(t *api.Task) bool {
		return !t.Holds() || (t.GetSpec().GetIdentity() == nil && t.GetStatus().GetReloading() == nil)
	})
	slices.SortStableFunc(tasks, func(a, b *api.Task) int { return cmp.Compare(a.Slot, b.Slot) })
	byID := map[string]*serviceFiles{}
	for _, t := range tasks {
		if byID[t.ServiceId] == nil {
			s := v.Service(t.ServiceId)
			byID[t.ServiceId] = &serviceFiles{id: t.ServiceId, name: cmp.Or(s.GetSpec().GetName(), t.ServiceName), service: s}
		}
		byID[t.ServiceId].add(v, t, now)
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *serviceFiles) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.id, b.id))
	})
}

// add puts the task on the lists that apply to it.
func (f *serviceFiles) add(v *store.View, t *api.Task, now time.Time) {
	list := func(tasks *[]*api.Task, applies bool) {
		if applies {
			*tasks = append(*tasks, t)
		}
	}
	w := v.Cluster().GetWorkloadCa()
	list(&f.exposed, firstfiles.Exposed(w, f.service, t))
	list(&f.awaited, firstfiles.Awaited(w, t) && w.GetRotation() != nil && !w.Rotation.Compromised)
	if f.service == nil || t.DesiredState != api.TaskState_TASK_RUNNING {
		return
	}
	need, _ := firstfiles.Judge(v.Cluster(), zoneOf(v, t), f.service, t, now.UnixNano())
	list(&f.due, need > firstfiles.None)
	f.need = max(f.need, need)

	seen, mustRead := t.GetStatus().GetReloading(), firstfiles.MustRead(t.Spec)
	list(&f.unset, t.Spec.Identity != nil && t.Spec.IdentityOnChange() == api.OnChange_ON_CHANGE_UNSPECIFIED)
	list(&f.svidUnread, mustRead && seen.GetReadExpiresNs() != 0)
	list(&f.bundleUnread, mustRead && seen.GetBundleUnread())
	list(&f.unwatched, mustRead && seen.GetUnwatched() != "")
	list(&f.failed, seen.GetCommandFailure() != "")
}

// lifetime returns the lifetime of the task's new SVIDs.
func lifetime(v *store.View, t *api.Task) time.Duration {
	return identity.TTL(v.Cluster(), zoneOf(v, t))
}

func zoneOf(v *store.View, t *api.Task) *api.Zone { return v.Zone(t.GetSpec().GetZone()) }

const (
	// slowStart is how long a task may take to begin working before it counts as an obstacle.
	slowStart = 10 * time.Minute
	// idleFor is how long a restart may make no progress before it counts as held up. The monitor
	// period and the delay of its update policy come on top.
	idleFor = 30 * time.Second
)

// obstacle says why the due restarts do not proceed. It returns "" if they do, or if none is due.
func (f *serviceFiles) obstacle(v *store.View, now time.Time) string {
	if len(f.due) == 0 {
		return ""
	}
	// A change of a CA, or the end of an overlap, may have made them due.
	moved := max(v.Cluster().GetMeta().GetUpdatedNs(), v.Cluster().GetCompanyCa().Signing(now.UnixNano()).GetSignsFromNs())
	cause := "no node would take a successor of " + f.due[0].Name()
	for _, t := range v.PresentByService(f.id) {
		shouldRun, why := t.DesiredState == api.TaskState_TASK_RUNNING, whyNotWorking(t, now)
		switch {
		case shouldRun && t.Serves():
			moved = max(moved, t.RunningNs)
		case t.GetStatus().GetState() == api.TaskState_TASK_COMPLETE:
		case shouldRun && why != "" && t.RestartsOn != "":
			return t.Name() + " " + why
		// A slot that is down for another reason holds a restart up only if the majority needs it.
		case shouldRun && why != "":
			cause = t.Name() + " " + why
		default: // The task starts or stops.
			moved = now.UnixNano()
		}
	}
	isKept := func(t *api.Task) bool { return t.SpecVersion != f.service.Fallback().GetSpecVersion() }
	policy := f.service.Policy()
	switch {
	case f.service.GetUpdateStatus().GetState().Paused() && slices.ContainsFunc(f.due, isKept):
		return "the update is paused, and keeps the tasks as they are"
	case now.Sub(time.Unix(0, moved)) > policy.Monitor()+time.Duration(policy.GetDelayNs())+idleFor:
		return cause
	}
	return ""
}

// whyNotWorking says what is wrong with a task that does not serve, or "" during an ordinary start.
func whyNotWorking(t *api.Task, now time.Time) string {
	because := ""
	if reason := t.Reason(); reason != "" {
		because = " (" + warden.Clip(reason) + ")"
	}
	switch st := t.GetStatus(); {
	case t.Absent():
		return "is on a node that is down"
	case st.GetReasonClass() != "":
		return "waits for a node" + because
	case st.GetState().Ended():
		return "has ended" + because
	case st.GetHealth() == api.Health_HEALTH_UNHEALTHY:
		return "is unhealthy"
	case t.Restarts > 0:
		return "has failed, and is being started again"
	case now.Sub(time.Unix(0, t.GetMeta().GetCreatedNs())) > slowStart:
		return "does not accept connections" + because
	}
	return ""
}

// taskNames names the slots of tasks that are sorted by slot.
func taskNames(tasks []*api.Task) (names []string) {
	for _, t := range tasks {
		names = append(names, t.Name())
	}
	return slices.Compact(names)
}
