package peers

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

const (
	// auditLag is how long a manager may take to receive the records that a check asks about.
	auditLag = 5 * time.Second
	// A check takes as long as the log requires. Meanwhile the manager is asked every auditProbe
	// whether it still runs, and has auditSilence to answer.
	auditProbe   = time.Second
	auditSilence = 10 * time.Second
)

// AuditCopies has all managers check their copies of the audit log at the same time, and report the
// root of the tree over the first size records. The result has an entry for each manager, also for
// one that does not answer.
func (p *Peers) AuditCopies(ctx context.Context, size uint64) []*api.AuditCopy {
	managers := slices.DeleteFunc(slices.Clone(p.store.View().Managers()), func(n *api.Node) bool { return n.EffectiveRole() != api.Role_ROLE_MANAGER })
	slices.SortFunc(managers, func(a, b *api.Node) int { return cmp.Or(cmp.Compare(a.Hostname, b.Hostname), cmp.Compare(a.Id, b.Id)) })
	copies := make([]*api.AuditCopy, len(managers))
	var asking sync.WaitGroup
	for i, n := range managers {
		asking.Go(func() { // ends with ctx at the latest
			c, err := p.auditCopy(ctx, n.Id, size)
			if err != nil {
				c = &api.AuditCopy{Silence: err.Error()}
			}
			c.NodeId, c.Hostname = n.Id, n.Hostname // A manager speaks only for itself.
			copies[i] = c
		})
	}
	asking.Wait()
	return copies
}

func (p *Peers) auditCopy(ctx context.Context, id string, size uint64) (*api.AuditCopy, error) {
	if id == p.self.NodeID {
		return checkAuditCopy(ctx, p.store, size), nil
	}
	client, err := p.Client(id)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var probing sync.WaitGroup
	defer probing.Wait()
	defer cancel(nil)
	probing.Go(func() { // ends with ctx
		for warden.Sleep(ctx, auditProbe) {
			probe, done := context.WithTimeout(ctx, auditSilence)
			_, err := client.CheckAuditCopy(probe, &api.CheckAuditRequest{})
			if done(); warden.CodeOf(api.FromError(err)) == warden.CodeTimeout {
				cancel(warden.Errorf(warden.CodeTimeout, "", "no answer for %s", auditSilence))
			}
		}
	})
	c, err := client.CheckAuditCopy(ctx, &api.CheckAuditRequest{Size: size})
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), api.FromError(err))
	}
	return c, nil
}

// CheckAuditCopy checks this manager's copy of the audit log.
func (s *Server) CheckAuditCopy(ctx context.Context, req *api.CheckAuditRequest) (*api.AuditCopy, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	return checkAuditCopy(ctx, s.cfg.Store, req.GetSize()), nil
}

func checkAuditCopy(ctx context.Context, s *store.Store, size uint64) *api.AuditCopy {
	log := s.Audit()
	if size == 0 {
		return &api.AuditCopy{Size: log.Size()}
	}
	wait, cancel := context.WithTimeout(ctx, auditLag)
	lags := log.Await(wait, size) != nil
	cancel()
	c := &api.AuditCopy{Size: log.Size()}
	err := log.Check(ctx)
	if err == nil && !lags {
		tree, treeErr := log.TreeAt(size)
		if root := tree.Root(); treeErr == nil {
			c.Root = root[:]
		}
		err = treeErr
	}
	if err != nil {
		c.Damage = err.Error()
	}
	return c
}
