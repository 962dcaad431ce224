package manager

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"warden/api"
	"warden/orchestrator"
	"warden/store"
)

// Limits on asking the nodes of a held cluster for their tasks.
const (
	listsAtOnce = 64
	listsTime   = 10 * time.Second // for all nodes together
)

// awaitResume waits until the cluster is neither paused nor held. It returns false if ctx ends
// first.
func (m *Manager) awaitResume(ctx context.Context) bool {
	return awaitRaise(ctx, m.store) && awaitCluster(ctx, m.store, func(v *store.View) bool { return !v.Held() })
}

// awaitRaise waits until the cluster has reached warden.OldestVersion, and returns false if ctx
// ends first. The store refuses all changes until then, so each loop of the leader that proposes
// changes begins with this call. The version never falls again.
func awaitRaise(ctx context.Context, s *store.Store) bool {
	return awaitCluster(ctx, s, func(v *store.View) bool { return store.Paused(v) == nil })
}

// awaitCluster waits for a record of the cluster with which isReady is true.
func awaitCluster(ctx context.Context, s *store.Store, isReady func(*store.View) bool) bool {
	w := s.Watch(api.Kind_KIND_CLUSTER)
	defer w.Close()
	for !isReady(s.View()) {
		if _, err := w.Next(ctx); err != nil {
			return false
		}
	}
	return true
}

// forecast implements control.Config.Forecast. A held cluster has one manager, so this manager has
// the sessions of all nodes.
func (m *Manager) forecast(ctx context.Context, v *store.View) (*api.ResumeReply, []*api.Node) {
	ctx, cancel := context.WithTimeout(ctx, listsTime)
	defer cancel()
	var mu sync.Mutex // guards live and silent
	live, silent := map[string][]*api.LiveTask{}, []*api.Node(nil)
	ready := map[string]bool{}
	var asking errgroup.Group
	asking.SetLimit(listsAtOnce)
	for _, n := range v.Nodes() {
		if ready[n.Id] = m.leader.Liveness(n.Id) == api.Liveness_LIVENESS_READY; !ready[n.Id] {
			continue
		}
		asking.Go(func() error {
			tasks, err := m.dispatcher.LiveTasks(ctx, n.Id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, n)
			} else {
				live[n.Id] = tasks
			}
			return nil
		})
	}
	_ = asking.Wait() // always nil
	reply := &api.ResumeReply{}
	reply.Effects, reply.Unchanged = orchestrator.Forecast(v, ready, live, time.Now())
	return reply, silent
}
