package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"warden/api"
	"warden/executor"
)

// sampler reads the usage of the node's tasks. However often managers ask, it reads at most once
// per api.UsagePeriod. It does nothing while nobody asks.
type sampler struct {
	reading singleflight.Group // guards the fields below
	last    *api.NodeUsage
	at      time.Time
}

// Usage returns what the node's running tasks use.
func (s *session) Usage(ctx context.Context, _ *api.NodeUsageRequest) (*api.NodeUsage, error) {
	u := &s.a.usage
	sample := u.reading.DoChan("", func() (any, error) { // ends when the kernel has answered
		if now := time.Now(); now.Sub(u.at) >= api.UsagePeriod {
			u.last, u.at = s.a.readUsage(), now
		}
		return u.last, nil
	})
	select {
	case r := <-sample:
		return r.Val.(*api.NodeUsage), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (a *Agent) readUsage() *api.NodeUsage {
	metered := map[string]executor.Metered{}
	a.mu.Lock()
	for id, t := range a.tasks {
		if m, ok := t.exec.(executor.Metered); ok && !t.status.GetState().Ended() {
			metered[id] = m
		}
	}
	a.mu.Unlock()
	sample := &api.NodeUsage{ReadNs: time.Now().UnixNano()}
	// Clients compute rates from ReadNs. In a fixed order, each task is read at about the same
	// delay after ReadNs in every sample.
	for _, id := range slices.Sorted(maps.Keys(metered)) {
		if u, runs := metered[id].Usage(); runs {
			sample.Tasks = append(sample.Tasks, &api.TaskUsage{
				TaskId: id, CpuNanos: u.CPUNanos, Processes: u.Processes, MemoryKills: u.MemoryKills,
				MemoryBytes: u.MemoryBytes, InactiveFileBytes: u.InactiveFileBytes, MemoryLimitBytes: u.MemoryLimitBytes,
				DiskReadBytes: u.DiskReadBytes, DiskWrittenBytes: u.DiskWrittenBytes, ReceivedBytes: u.ReceivedBytes, SentBytes: u.SentBytes,
			})
		}
	}
	return sample
}
