package orchestrator

import (
	"cmp"
	"time"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// FailureWindow is how long a failed task counts against its node.
const FailureWindow = 5 * time.Minute

// failures holds the recently failed tasks, by task ID. The store is not enough, because it may
// delete a task's record before FailureWindow ends.
type failures map[string]failure

type failure struct {
	node, service string
	spec          *api.TaskSpec
	at            int64
}

// note records t if it failed within FailureWindow.
func (f failures) note(t *api.Task, now int64) {
	switch t.GetStatus().GetState() {
	case api.TaskState_TASK_FAILED, api.TaskState_TASK_REJECTED:
	default:
		return
	}
	if _, known := f[t.GetId()]; !known && t.GetNodeId() != "" && now-t.GetMeta().GetUpdatedNs() < int64(FailureWindow) {
		f[t.GetId()] = failure{t.GetNodeId(), t.GetServiceId(), t.GetSpec(), t.GetMeta().GetUpdatedNs()}
	}
}

// standing summarises the recent task failures on one node. Both maps are keyed by service ID.
type standing struct {
	failures map[string]int // number of failed tasks
	// unfit is true if scheduler.FailuresMax tasks failed here while another task of the service
	// was up.
	unfit map[string]bool
}

// count returns the standing of each node, by node ID, and forgets failures outside FailureWindow.
// waits maps the ID of each service with waiting tasks to the spec of those tasks. Only failures of
// the same spec count.
//
// A failure counts toward making a node unfit only if another task with that spec was running at
// the time, and had run long enough to count as up. Otherwise the fault may lie with the service or
// with something that it depends on.
func (f failures) count(now int64, waits map[string]*api.TaskSpec, tasks []*api.Task) map[string]standing {
	concerned := false
	for id, x := range f {
		// The absolute value also expires failures that lie in the future because the time was
		// reset.
		if time.Duration(now-x.at).Abs() >= FailureWindow {
			delete(f, id)
		}
		concerned = concerned || waits[x.service] != nil
	}
	if !concerned {
		return nil
	}
	changed := make(map[string]func(*api.TaskSpec) bool, len(waits))
	for id, spec := range waits {
		changed[id] = api.Changes(spec)
	}
	works := make(map[string]int64) // by service ID: the earliest time since which a task is up
	for _, t := range tasks {
		if t.GetStatus().GetState() != api.TaskState_TASK_RUNNING || waits[t.GetServiceId()] == nil || changed[t.GetServiceId()](t.GetSpec()) {
			continue
		}
		at := cmp.Or(t.GetRunningNs(), t.GetMeta().GetUpdatedNs()) + int64(warden.UpdateMonitor)
		if since, ok := works[t.GetServiceId()]; !ok || at < since {
			works[t.GetServiceId()] = at
		}
	}
	faults := make(map[onNode]int)
	out := make(map[string]standing)
	for _, x := range f {
		if waits[x.service] == nil || changed[x.service](x.spec) {
			continue
		}
		if out[x.node].failures == nil {
			out[x.node] = standing{make(map[string]int), make(map[string]bool)}
		}
		out[x.node].failures[x.service]++
		if since, ok := works[x.service]; ok && x.at >= since {
			at := onNode{x.node, x.service}
			if faults[at]++; faults[at] == scheduler.FailuresMax {
				out[x.node].unfit[x.service] = true
			}
		}
	}
	return out
}

// repeated returns the IDs of the services that have failed often enough on one node to make it
// unfit. count needs the tasks of these services only.
func (f failures) repeated() map[string]bool {
	faults, ids := make(map[onNode]int), make(map[string]bool)
	for _, x := range f {
		at := onNode{x.node, x.service}
		if faults[at]++; faults[at] == scheduler.FailuresMax {
			ids[x.service] = true
		}
	}
	return ids
}

type onNode struct{ node, service string }
