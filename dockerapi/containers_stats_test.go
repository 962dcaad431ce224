package dockerapi

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	engine "github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A task's usage appears in Docker's fields, so that the docker command computes the right memory
// and CPU figures. A stopped container has stats without a sample.
func TestContainerStats(t *testing.T) {
	t.Parallel()
	good, old := workerIn("default", "good"), workerIn("default", "old")
	web, job := storetest.Service("web", "default"), storetest.Service("job", "default")
	job.Spec.Run = &api.Run{Stopped: true}
	one, two := taskOn(web, 1, good, api.TaskState_TASK_RUNNING), taskOn(web, 2, old, api.TaskState_TASK_RUNNING)
	w := newWorld(t, good, old, web, job, one, two, operatorRecord("vic", "viewer:default"))
	var samples atomic.Uint64
	began := time.Now().UnixNano()
	w.config.NodeUsage = func(_ context.Context, nodeID string) (*api.NodeUsage, error) {
		if nodeID == old.Id {
			return nil, warden.Errorf(warden.CodeUnsupported, "", "unknown method")
		}
		n := samples.Add(1)
		return &api.NodeUsage{ReadNs: began + int64(n*2e9), Tasks: []*api.TaskUsage{{TaskId: one.Id, CpuNanos: new(n * 3e9),
			MemoryBytes: new(uint64(70)), InactiveFileBytes: new(uint64(30)), Processes: new(uint64(4)),
			DiskReadBytes: new(uint64(5)), DiskWrittenBytes: new(uint64(6)), ReceivedBytes: new(uint64(7)), SentBytes: new(uint64(8))}}}, nil
	}
	w.restart()
	vic := w.operator("vic")

	s := ask[engine.StatsResponse](vic, "GET /containers/web.1/stats?stream=false&one-shot=true", nil)
	if m, disk := s.MemoryStats, s.BlkioStats.IoServiceBytesRecursive; s.ID != one.Id || s.Name != "/web.1."+one.Id || !s.PreRead.IsZero() ||
		m.Usage-m.Stats["inactive_file"] != 70 || m.Limit != 8<<30 || s.PidsStats.Current != 4 ||
		disk[0].Value != 5 || disk[1].Value != 6 || s.Networks["eth0"] != (engine.NetworkStats{RxBytes: 7, TxBytes: 8}) {
		t.Errorf("one shot = %+v", s)
	}
	s = ask[engine.StatsResponse](vic, "GET /containers/web.1/stats?stream=0", nil)
	now, before := s.CPUStats, s.PreCPUStats
	used := now.CPUUsage.TotalUsage - before.CPUUsage.TotalUsage
	if got := 100 * uint64(now.OnlineCPUs) * used / (now.SystemUsage - before.SystemUsage); got != 150 {
		t.Errorf("the docker command would show %d %% for %+v, want 150", got, s)
	}
	if s := ask[engine.StatsResponse](vic, "GET /containers/job/stats?stream=0", nil); s.ID != job.Id || !s.Read.IsZero() {
		t.Errorf("the stats of a stopped container = %+v, want only its ID and name", s)
	}
	vic.fails("GET /containers/web.2/stats", nil, http.StatusServiceUnavailable, "on node old", "waits for an upgrade")
	vic.fails("GET /containers/web.1/stats?one-shot=1", nil, http.StatusBadRequest, "one-shot")

	// The stream of a stopped container goes on until the container is removed.
	body := vic.open("GET /containers/job/stats", nil).Body
	defer body.Close()
	answers := json.NewDecoder(body)
	for range 2 {
		if err := answers.Decode(&s); err != nil || s.ID != job.Id {
			t.Fatalf("the stream has %+v, %v", s, err)
		}
	}
	storetest.Propose(t, w.store, store.Delete(w.store.View().Service(job.Id)))
	err := error(nil)
	for err == nil {
		err = answers.Decode(&s)
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("the stream of a removed container ended with %v", err)
	}
}
