package usage

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
)

// Bounds that no real task reaches. The sum of a node's figures can still overflow 64 bits, so
// clients add floating-point numbers.
const (
	coresMax     = 8192    // the most that Linux can be built for
	processesMax = 1 << 22 // Linux's highest PID
	memoryMax    = 1 << 50
	counterMax   = 1 << 63
)

// vet returns the IDs and the figures in a node's answer, sorted by ID. It returns an error if no
// honest node would give that answer. foreign reports whether a task belongs to another node. An
// answer may have a task that the state does not know, because a node may still be stopping it. The
// errors name no task, because callers of all zones get them. Pure.
func vet(answer *api.NodeUsage, foreign func(taskID string) bool) (*api.NodeUsage, error) {
	if len(answer.GetTasks()) > warden.AssignTasksMax {
		return nil, fmt.Errorf("it lists more than %d tasks", warden.AssignTasksMax)
	}
	if answer.GetReadNs() <= 0 {
		return nil, errors.New("it has no time")
	}
	usage := &api.NodeUsage{ReadNs: answer.ReadNs}
	for _, t := range answer.Tasks {
		switch {
		case !warden.ValidID(t.GetTaskId()):
			return nil, errors.New("it lists a task without a valid ID")
		case foreign(t.TaskId):
			return nil, errors.New("it lists a task of another node")
		case t.GetProcesses() > processesMax, max(t.GetMemoryBytes(), t.GetInactiveFileBytes()) > memoryMax,
			max(t.GetCpuNanos(), t.GetMemoryLimitBytes(), t.GetMemoryKills(), t.GetDiskReadBytes(), t.GetDiskWrittenBytes(),
				t.GetReceivedBytes(), t.GetSentBytes()) >= counterMax:
			return nil, errors.New("a figure is higher than on any machine")
		}
		usage.Tasks = append(usage.Tasks, &api.TaskUsage{
			TaskId: t.TaskId, CpuNanos: t.CpuNanos, Processes: t.Processes, MemoryKills: t.MemoryKills,
			MemoryBytes: t.MemoryBytes, InactiveFileBytes: t.InactiveFileBytes, MemoryLimitBytes: t.MemoryLimitBytes,
			DiskReadBytes: t.DiskReadBytes, DiskWrittenBytes: t.DiskWrittenBytes, ReceivedBytes: t.ReceivedBytes, SentBytes: t.SentBytes,
		})
	}
	slices.SortFunc(usage.Tasks, byID)
	for i := 1; i < len(usage.Tasks); i++ {
		if usage.Tasks[i].TaskId == usage.Tasks[i-1].TaskId {
			return nil, errors.New("it lists a task twice")
		}
	}
	return usage, nil
}

// follows returns an error if the sample next is impossible after the sample last, which may be
// nil. within is the longest time that can have passed between them. The counters of disks and
// networks may fall, and the node's clock may be set back. Pure.
func follows(last, next *api.NodeUsage, within time.Duration) error {
	for _, to := range next.Tasks {
		from := last.Task(to.TaskId)
		if from == nil {
			continue
		}
		if to.CpuNanos != nil && *to.CpuNanos < from.GetCpuNanos() || to.MemoryKills != nil && *to.MemoryKills < from.GetMemoryKills() {
			return errors.New("a counter has gone back")
		}
		cores := next.Rates(last, to.TaskId).Cores // by the node's clock, as clients compute it
		grown := from.CpuNanos != nil && to.CpuNanos != nil && (*to.CpuNanos-*from.CpuNanos)/coresMax > uint64(within)
		if grown || cores != nil && *cores > coresMax {
			return errors.New("a task has used more processor time than any machine has")
		}
	}
	return nil
}
