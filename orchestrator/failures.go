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

// failures holds the tasks that failed lately, by ID: their records may be deleted before the window ends.
type failures map[string]failure

type failure struct {
	node, service string
	spec          *api.TaskSpec
	at            int64
}

// note remembers t if it failed lately.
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

// standing is what speaks against a node, by service ID.
type standing struct {
	failures map[string]int  // how many tasks failed
	unfit    map[string]bool // scheduler.FailuresMax of them did while others ran
}

// count returns what speaks against nodes for the tasks that wait, and forgets failures outside the window. What another version of the
// service did does not count. A failure makes a node unfit only where another like it ran at that time, and had for long enough to
// count as up: else the service was at fault, or what it needs. waits holds what the waiting tasks of each service are to run.
func (f failures) count(now int64, waits map[string]*api.TaskSpec, tasks []*api.Task) map[string]standing {
	concerned := false
	for id, x := range f {
		if time.Duration(now-x.at).Abs() >= FailureWindow { // a reset of the time leaves failures in the future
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
	works := make(map[string]int64) // by service ID: since when one has been up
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

type onNode struct{ node, service string }
