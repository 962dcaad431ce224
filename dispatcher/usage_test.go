package dispatcher_test

import (
	"context"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"warden"
	"warden/api"
)

func (n *node) Usage(ctx context.Context, r *api.NodeUsageRequest) (*api.NodeUsage, error) {
	if n.usage == nil {
		return n.UnimplementedSessionServer.Usage(ctx, r)
	}
	return n.usage, nil
}

// The answer of a full node fits, and a larger one is refused before it is decoded.
func TestUsageIsBounded(t *testing.T) {
	most := new(uint64(math.MaxUint64))
	task := &api.TaskUsage{TaskId: warden.NewID(), CpuNanos: most, MemoryBytes: most, InactiveFileBytes: most, MemoryLimitBytes: most,
		MemoryKills: most, Processes: most, DiskReadBytes: most, DiskWrittenBytes: most, ReceivedBytes: most, SentBytes: most}
	const full = warden.AssignTasksMax
	for tasks, want := range map[int]warden.Code{full: "", 2 * full: warden.CodeTooLarge, 0: warden.CodeUnsupported} {
		synctest.Test(t, func(t *testing.T) {
			m, n := newManager(t), &node{}
			if tasks > 0 {
				n.usage = &api.NodeUsage{Tasks: slices.Repeat([]*api.TaskUsage{task}, tasks)}
			}
			var wg sync.WaitGroup
			defer wg.Wait()
			ctx, end := context.WithCancel(t.Context())
			defer end()
			wg.Go(func() { m.serve(ctx, n) })
			synctest.Wait()
			if _, err := m.Usage(ctx, m.peer.NodeID); warden.CodeOf(err) != want {
				t.Errorf("Usage() with %d tasks = %v, want code %q", tasks, err, want)
			}
		})
	}
}
