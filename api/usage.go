package api

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// UsagePeriod is how long a manager shares a node's sample among its callers. A client that waits
// this long after an answer gets a new sample.
const UsagePeriod = 2 * time.Second

// Task returns the figures of a task, or nil. n.Tasks must be sorted by ID, as it is in a manager's
// reply.
func (n *NodeUsage) Task(id string) *TaskUsage {
	i, found := slices.BinarySearchFunc(n.GetTasks(), id, func(t *TaskUsage, id string) int { return strings.Compare(t.GetTaskId(), id) })
	if !found {
		return nil
	}
	return n.Tasks[i]
}

// UsageRates holds how fast the counters of a task grow. A rate is nil unless both samples have the
// counter.
type UsageRates struct {
	Cores                                 *float64 // 1 means one fully busy processor
	DiskRead, DiskWritten, Received, Sent *float64 // in bytes a second
}

// Rates returns the rates of a task between two samples of one node, earlier and n. earlier may be
// nil. A counter that has fallen has the rate 0.
func (n *NodeUsage) Rates(earlier *NodeUsage, taskID string) UsageRates {
	from, to := earlier.Task(taskID), n.Task(taskID)
	if from == nil || to == nil || n.ReadNs <= earlier.ReadNs {
		return UsageRates{}
	}
	rate := func(from, to *uint64, per time.Duration) *float64 {
		if from == nil || to == nil {
			return nil
		}
		return new(float64(*to-min(*from, *to)) * float64(per) / float64(n.ReadNs-earlier.ReadNs))
	}
	return UsageRates{
		Cores:       rate(from.CpuNanos, to.CpuNanos, time.Nanosecond),
		DiskRead:    rate(from.DiskReadBytes, to.DiskReadBytes, time.Second),
		DiskWritten: rate(from.DiskWrittenBytes, to.DiskWrittenBytes, time.Second),
		Received:    rate(from.ReceivedBytes, to.ReceivedBytes, time.Second),
		Sent:        rate(from.SentBytes, to.SentBytes, time.Second),
	}
}

// Measured reports whether the task has any figure. A task has none if it has started or ended
// around the time of the sample, or if its node gave no sample.
func (t *TaskUsage) Measured() bool {
	return t != nil && cmp.Or(t.CpuNanos, t.MemoryBytes, t.Processes, t.DiskReadBytes, t.ReceivedBytes) != nil
}
