package orchestrator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"warden/api"
	"warden/store"
)

// Forecast says what happens to the tasks when the orchestrator starts on a state that was restored
// from a backup. ready holds the IDs of the ready nodes. live holds the tasks that really run, for
// each node that has listed them. unchanged counts the running tasks without an effect. Forecast
// assumes that the other nodes never return. Pure.
func Forecast(v *store.View, ready map[string]bool, live map[string][]*api.LiveTask, now time.Time) (effects []*api.TaskEffect, unchanged uint32) {
	o := New(Config{Now: func() time.Time { return now }, Liveness: func(id string) api.Liveness {
		if ready[id] {
			return api.Liveness_LIVENESS_READY
		}
		return api.Liveness_LIVENESS_DOWN
	}, Absence: func(string) api.Absence { return api.Absence_ABSENCE_FINAL }})
	o.reread(v)
	f := forecaster{
		view: v, ready: ready, live: live, reconciler: &reconciler{cluster: o.clusterOf(v)},
		running: map[string]*api.LiveTask{}, planned: map[string]*api.Task{}, started: map[string]*api.Task{}, wants: map[string]*want{},
	}
	add := func(id, name, nodeID, effect, reason string) {
		host := cmp.Or(v.Node(nodeID).GetHostname(), v.Tombstone(nodeID).GetHostname())
		effects = append(effects, &api.TaskEffect{TaskId: id, Name: name, Node: host, Effect: effect, Reason: reason})
	}
	for _, op := range slices.Concat(o.decide(v, max(now.UnixNano(), v.Time()), work{all: true})...) {
		if t := op.GetPut().GetObject().GetTask(); t != nil && v.Task(t.Id) == nil {
			f.started[t.Name()] = t
		} else if t != nil {
			f.planned[t.Id] = t
		}
	}
	for nodeID, tasks := range live {
		for _, l := range tasks {
			if t := v.Task(l.Id); t.Holds() && t.NodeId == nodeID {
				f.running[l.Id] = l
			} else {
				add(l.Id, l.Name, nodeID, "stop", "the task is newer than the backup")
			}
		}
	}
	for _, t := range v.PresentTasks() {
		effect, reason := f.effectOn(t)
		if effect != "" && v.Tombstone(t.NodeId).GetLeftBehind() {
			reason = "the restore has left its node behind"
		}
		if effect == "replace" && v.Node(t.NodeId) == nil && len(maps.Collect(t.Volumes())) > 0 {
			reason += "; the data of its volumes stays there"
		}
		if effect == "replace" && t.GetSpec().NeedsFence() && !ready[t.NodeId] {
			reason += "; the new task waits until this one is known to have ended"
		}
		if effect != "" {
			add(t.Id, t.Name(), cmp.Or(f.planned[t.Id], t).NodeId, effect, reason)
		} else if t.Holds() && t.DesiredState == api.TaskState_TASK_RUNNING {
			unchanged++
		}
		if effect == "replace" {
			delete(f.started, t.Name())
		}
	}
	for name, t := range f.started {
		add("", name, t.NodeId, "start", "the service lacks this task")
	}
	slices.SortFunc(effects, func(a, b *api.TaskEffect) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(b.Effect, a.Effect), cmp.Compare(a.TaskId, b.TaskId))
	})
	return effects, unchanged
}

// forecaster holds the input of Forecast, and the decisions of the orchestrator's first pass.
type forecaster struct {
	view       *store.View
	ready      map[string]bool
	live       map[string][]*api.LiveTask
	reconciler *reconciler

	running map[string]*api.LiveTask // the tasks of the view that their nodes have listed, by ID
	planned map[string]*api.Task     // the tasks that the first pass changes, by ID
	started map[string]*api.Task     // the tasks that the first pass creates, by name
	wants   map[string]*want         // cache, by service ID
}

// effectOn returns what happens to a task of the view, or "" if nothing does.
func (f *forecaster) effectOn(t *api.Task) (effect, reason string) {
	next := cmp.Or(f.planned[t.Id], t)
	_, listed := f.live[t.NodeId]
	gone := listed && f.running[t.Id] == nil
	ends := next.DesiredState != api.TaskState_TASK_RUNNING
	switch {
	case !next.Holds() && !t.Holds():
		return "", ""
	case t.DesiredState != api.TaskState_TASK_RUNNING && f.running[t.Id] == nil:
		return "", ""
	case ends && t.DesiredState == api.TaskState_TASK_RUNNING && f.started[t.Name()] != nil:
		return "replace", next.GetStatus().GetMessage()
	case ends && (gone || !f.ready[t.NodeId]):
		return "lost", next.GetStatus().GetMessage()
	case ends:
		return "stop", next.GetStatus().GetMessage()
	case !t.Holds() || gone && t.GetStatus().GetState() < api.TaskState_TASK_STARTING:
		return "start", "the task had not started at the time of the backup"
	case gone && t.GetSpec().GetRestart() == api.RestartCondition_RESTART_NONE:
		return "lost", "the node does not have the task, and the service does not restart tasks"
	case gone:
		return "replace", "the node does not have the task"
	// The first pass begins only the first batch of an update.
	case f.outdated(t):
		return "replace", updated
	case next.VersionSum() != t.VersionSum():
		return "refresh", "a secret or config has a new version"
	case f.running[t.Id].GetVersionSum() > t.VersionSum():
		return "refresh", "a secret or config goes back to the version of the backup"
	case t.Refreshing() && f.running[t.Id].GetName() == "":
		return "refresh", "a secret or config may go back to the version of the backup"
	}
	return "", ""
}

// outdated reports whether an update of the task's service will replace the task.
func (f *forecaster) outdated(t *api.Task) bool {
	s := f.view.Service(t.ServiceId)
	if s == nil {
		return false
	}
	if f.wants[s.Id] == nil {
		f.wants[s.Id] = f.reconciler.want(s)
	}
	w := f.wants[s.Id]
	return !w.paused && w.changed(t, f.reconciler.cluster.host(t.NodeId))
}
