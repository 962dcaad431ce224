package clusterkeys

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/store"
)

// TendWorkloadCA creates the workload CA if a service needs one, and starts the rotation that a
// removed node or the CA's age calls for. It adds the key for tokens once a zone allows an
// audience. All of that follows from the state alone, so the next leader makes up for a call that
// failed. Call it only on the leader.
func (k *Keys) TendWorkloadCA(ctx context.Context) error {
	for {
		if err := k.tendWorkloadCA(ctx, k.cfg.Store.View(), time.Now()); warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
	}
}

func (k *Keys) tendWorkloadCA(ctx context.Context, v *store.View, now time.Time) error {
	action, change := "create workload CA", identity.Create
	w, reason := v.Cluster().GetWorkloadCa(), "a service asks for an identity"
	lacksKey := len(w.GetTokenKey()) == 0 &&
		slices.ContainsFunc(v.Zones(), func(z *api.Zone) bool { return len(identity.Audiences(z)) > 0 })
	switch due := identity.Due(w, v.Tombstones(), now); {
	case due != nil:
		action = "rotate workload CA"
		change = func(c *api.Cluster, index uint64, now time.Time) error {
			return identity.Start(c, due, v.Tombstones(), index, now)
		}
	case w != nil && lacksKey:
		action, reason = "create token key", "a zone allows an audience"
		change = func(*api.Cluster, uint64, time.Time) error { return nil }
	case lacksKey:
		reason = "a zone allows an audience"
	case w != nil || !slices.ContainsFunc(v.Services(), AsksForIdentity):
		return nil
	}
	// An evicted manager that is still a member of raft would get the new key through the log.
	if err := k.cfg.Expel(ctx); err != nil {
		return err
	}
	next := api.Clone(v.Cluster())
	if err := change(next, v.Index(), now); err != nil {
		return err
	}
	if lacksKey {
		if err := identity.AddTokenKeys(next); err != nil {
			return err
		}
	}
	_, err := k.cfg.Store.Propose(ctx, store.NamedCommand(action, k.system("identity"), store.Put(next, next.Meta.Version)))
	if err == nil {
		k.cfg.Logger.Info("changed the workload CA", "action", action, "reason", cmp.Or(next.WorkloadCa.GetRotation().GetReason(), reason))
	}
	return err
}

// AsksForIdentity reports whether new tasks of the service may need the workload CA. During a
// paused update, new tasks get the previous spec.
func AsksForIdentity(s *api.Service) bool {
	return s.GetSpec().GetTask().GetIdentity() != nil || s.GetPrevious().GetSpec().GetTask().GetIdentity() != nil
}
