package manager

import (
	"context"

	"warden/api"
	"warden/store"
)

// The leader's store refuses changes while the cluster is paused (store.Paused). But the leader may
// still run the old release, and would misread what this manager sends. So each upgraded manager
// also holds back its own changes.

// paused is like store.Paused, for a view that may lag behind the leader's.
func (m *Manager) paused(ctx context.Context) error {
	if store.Paused(m.store.View()) == nil {
		return nil
	}
	if err := m.reporter.CatchUp(ctx); err != nil {
		return err
	}
	return store.Paused(m.store.View())
}

// propose commits a command through the leader, unless the command has to wait for the raise.
func (m *Manager) propose(ctx context.Context, cmd *api.Command) (*api.Result, error) {
	if !store.PassesPause(cmd) {
		if err := m.paused(ctx); err != nil {
			return nil, err
		}
	}
	return m.peers.Propose(ctx, cmd)
}

// reportTasks sends the states of tasks to the leader, unless the cluster is paused.
func (m *Manager) reportTasks(ctx context.Context, tasks []*api.NodeTaskReport) error {
	if err := m.paused(ctx); err != nil {
		return err
	}
	return m.reporter.Tasks(ctx, tasks)
}
