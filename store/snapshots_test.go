package store_test

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// createTasks commits entries that each create 100 tasks, and returns the index of the last one.
func createTasks(t *testing.T, s *store.Store, entries int) (index uint64) {
	service := storetest.Service("s"+warden.NewID(), "default")
	storetest.Propose(t, s, store.Put(service, 0))
	for i := range entries {
		ops := make([]*api.Operation, 100)
		for k := range ops {
			ops[k] = store.Put(storetest.Task(s.View().Service(service.Id), uint64(100*i+k+1)), 0)
		}
		index = storetest.Propose(t, s, ops...).Index
	}
	return index
}

// fillableSnapshots is a snapshot store whose disk can be full.
type fillableSnapshots struct {
	raft.SnapshotStore
	isFull atomic.Bool
}

func (s *fillableSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if s.isFull.Load() {
		return fullSink{new(raft.DiscardSnapshotSink)}, nil
	}
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}

type fullSink struct{ raft.SnapshotSink }

func (fullSink) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestARaiseCausesASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := pausedStore(t, store.Config{})
		before := s.Facts().SnapshotIndex
		time.Sleep(3 * warden.SnapshotInterval)
		if got := s.Facts().SnapshotIndex; got != before {
			t.Errorf("before the raise, SnapshotIndex = %d, want %d", got, before)
		}
		index := storetest.Propose(t, s, raiseTo(s, warden.ApplyVersion)).Index
		time.Sleep(3 * warden.SnapshotInterval)
		if got := s.Facts().SnapshotIndex; got != index {
			t.Errorf("after the raise, SnapshotIndex = %d, want %d", got, index)
		}
	})
}

func TestFewLargeEntriesCauseASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fillableSnapshots{SnapshotStore: raft.NewInmemSnapshotStore()}
		logs := raft.NewInmemStore()
		s := newCluster(t, 1, func(cfg *store.Config) {
			cfg.SnapshotThreshold, cfg.Stores = 50, &store.Stores{Logs: logs, Stable: logs, Snapshots: disk}
		}).leader()
		check := func(when string, want uint64) {
			t.Helper()
			time.Sleep(3 * warden.SnapshotInterval)
			if got := s.Facts().SnapshotIndex; got != want {
				t.Errorf("%s: SnapshotIndex = %d, want %d", when, got, want)
			}
		}
		disk.isFull.Store(true)
		index := createTasks(t, s, 6)
		check("with a full disk", 0)
		disk.isFull.Store(false)
		check("after the disk has room again", index)
		createTasks(t, s, 1)
		check("after a few more changes", index)
	})
}

func TestCloseSavesFewLargeEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.leader()
		index := createTasks(t, s, 110)
		c.must(s.Close(t.Context()))
		if got := c.start(c.ids[0]).Facts().SnapshotIndex; got != index {
			t.Errorf("SnapshotIndex = %d, want %d", got, index)
		}
	})
}
