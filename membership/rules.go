package membership

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/liveness"
	"warden/store"
)

// commonRules returns the newest apply version that every manager supports. It returns 0 unless all
// managers have reported within LeasePush, because a manager that is down may come back with an old
// version. A demoted manager does not count, because it gets no further entries. Pure.
func commonRules(managers []*api.Node, reported func(id string) (liveness.Report, bool), now time.Time) uint32 {
	known := uint32(warden.ApplyVersion)
	for _, n := range managers {
		if n.EffectiveRole() != api.Role_ROLE_MANAGER {
			continue
		}
		r, ok := reported(n.Id)
		if !ok || now.Sub(r.At) > warden.LeasePush {
			return 0
		}
		known = min(known, r.ApplyVersion)
	}
	return known
}

// raiseRules raises the cluster's apply version once every manager supports a newer one. It runs
// only on the leader, after the former managers of v have left raft.
func (m *Members) raiseRules(ctx context.Context, v *store.View) error {
	known := commonRules(v.Managers(), m.cfg.Reports.Reported, time.Now())
	if v.Cluster() == nil || known <= v.ApplyVersion() || known < warden.OldestVersion {
		return nil
	}
	next := api.Clone(v.Cluster())
	next.ApplyVersion = known
	if m.cfg.Complete != nil {
		if err := m.cfg.Complete(next); err != nil {
			return warden.Wrap("raising the apply version", err)
		}
	}
	_, err := m.cfg.Store.Propose(ctx, m.command("raise apply version", store.Put(next, v.Cluster().Meta.Version)))
	// The cluster's record was changed concurrently. The next round tries again.
	if warden.CodeOf(err) == warden.CodeConflict {
		return nil
	}
	if err != nil {
		return warden.Wrap("raising the apply version", err)
	}
	m.cfg.Logger.Info("raised the apply version: every manager supports it", "apply_version", known)
	return nil
}
