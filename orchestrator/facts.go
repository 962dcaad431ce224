package orchestrator

import (
	"slices"
	"sync/atomic"
	"time"

	"warden/api"
	"warden/internal/state/tally"
)

// Counts holds the orchestrator's metrics. A manager creates a new Orchestrator each time it
// becomes the leader, and passes the same Counts to each. The zero value is ready to use.
type Counts struct {
	rounds          tally.Histogram
	placed, refused atomic.Uint64
}

// Facts copies the counters into f.
func (c *Counts) Facts(f *api.ManagerFacts) {
	f.Rounds, f.TasksPlaced, f.PlacementsRefused = c.rounds.Read(), c.placed.Load(), c.refused.Load()
}

// pass counts a pass that began at start.
func (c *Counts) pass(start time.Time) {
	if c != nil {
		c.rounds.Observe(time.Since(start))
	}
}

// committed counts the placements among operations that were applied.
func (c *Counts) committed(ops []*api.Operation) {
	if c == nil {
		return
	}
	for _, op := range ops {
		if placement(op) {
			c.placed.Add(1)
		}
	}
}

// rejected counts a refused step if the step places a task.
func (c *Counts) rejected(s Step) {
	if c != nil && slices.ContainsFunc(s, placement) {
		c.refused.Add(1)
	}
}

func placement(op *api.Operation) bool {
	t := op.GetPut().GetObject().GetTask()
	return t.GetStatus().GetState() == api.TaskState_TASK_ASSIGNED && t.GetDesiredState() == api.TaskState_TASK_RUNNING
}
