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

// awaitCluster waits until isReady returns true. It asks again after each change of the cluster's
// record. It returns false if ctx ends first.
func (m *Manager) awaitCluster(ctx context.Context, isReady func(*store.View) bool) bool {
	w := m.store.Watch(api.Kind_KIND_CLUSTER)
	defer w.Close()
	for !isReady(m.store.View()) {
		if _, err := w.Next(ctx); err != nil {
			return false
		}
	}
	return true
}

func isRaised(v *store.View) bool  { return store.Paused(v) == nil }
func isResumed(v *store.View) bool { return !v.Held() }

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
