package manager

import (
	"context"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/clusterkeys"
	"warden/control"
	"warden/door"
	"warden/peers"
	"warden/store"
)

// Recovered describes what a recovery found and did.
type Recovered struct {
	store.Found
	Self  *api.ManagerInfo // this manager's entry in the list of managers
	Gone  []*api.Node      // managers that were removed
	Nodes []*api.Node      // the remaining nodes, without this manager
	// Losses, StartsEmpty and Waiting say what happens to volumes, as in control.RecoveryPlan.
	Losses      []string
	StartsEmpty bool
	Waiting     []string
}

// Recover rewrites the state in cfg.Dir so that this manager is the only one of its cluster. The
// other managers must be gone for good, and no manager may be running on cfg.Dir. If another
// manager still answers, Recover returns CodeInUse, because two clusters would fight over the
// nodes.
//
// Recover calls commit just before it changes anything. If commit returns an error, the state stays
// as it was.
//
// Three things keep the removed managers out:
//   - This manager starts from a snapshot that has their tombstones instead of their records. All
//     doors refuse them from the start, whatever term or index they have.
//   - Each node gets a list of managers without them in its first session.
//   - After awaitNodes, the issuing CA is replaced, which invalidates their leaves everywhere.
func Recover(ctx context.Context, cfg Config, commit func(Recovered) error) (Recovered, error) {
	return recoverAlone(ctx, cfg, false, commit)
}

// RecoverWaiting is like Recover, but the tasks that lose a volume wait instead of starting empty.
// See control.PlanRecovery.
func RecoverWaiting(ctx context.Context, cfg Config, commit func(Recovered) error) (Recovered, error) {
	return recoverAlone(ctx, cfg, true, commit)
}

func recoverAlone(ctx context.Context, cfg Config, wait bool, commit func(Recovered) error) (Recovered, error) {
	t := loneTransport(cfg)
	defer t.Close()
	var r Recovered
	_, err := store.Recover(storeConfig(cfg, t), func(v *store.View, found store.Found) ([]*api.Operation, error) {
		plan, err := control.PlanRecovery(v, cfg.NodeID, wait, time.Now())
		if err != nil {
			return nil, err
		}
		next := plan.Ops[0].GetPut().GetObject().GetCluster()
		if err := clusterkeys.NextEpoch(next); err != nil {
			return nil, err
		}
		// a repeated recovery leaves the certificates of Docker's clients valid
		if len(plan.Gone) == 0 {
			next.ApiCaCert, next.SealedApiCaKey = v.Cluster().GetApiCaCert(), v.Cluster().GetSealedApiCaKey()
		}
		r = Recovered{Found: found, Self: peers.Info(v.Node(cfg.NodeID)), Gone: plan.Gone,
			Losses: plan.Losses, StartsEmpty: plan.StartsEmpty, Waiting: plan.Waiting}
		for _, n := range v.Nodes() {
			if n.Id != cfg.NodeID && v.Node(n.Id).EffectiveRole() != api.Role_ROLE_MANAGER {
				r.Nodes = append(r.Nodes, n)
			}
		}
		if up := answering(ctx, cfg, v, plan.Gone); len(up) > 0 {
			return nil, warden.Hint(warden.Errorf(warden.CodeInUse, "restoring the cluster from this manager alone", "other managers are up: %s", strings.Join(up, ", ")),
				"if they are a majority, start this daemon again: no recovery is needed. Otherwise stop their daemons, and run the recovery on the manager with the newest state (--dry-run shows it)")
		}
		return plan.Ops, commit(r)
	})
	return r, err
}

// answering dials the managers, and returns the names of those that complete a handshake.
func answering(ctx context.Context, cfg Config, v *store.View, managers []*api.Node) (up []string) {
	answers := make([]bool, len(managers))
	var asking sync.WaitGroup
	for i, n := range managers {
		asking.Go(func() { // ends within warden.HandshakeTimeout
			want := peers.Expect(cfg.self().Trust(v.Cluster()), peers.Info(n), true)
			want.AnyTime = true
			conn, err := door.Dial(ctx, n.Address, warden.DoorRaft, cfg.Certificate(), want)
			if answers[i] = err == nil; err == nil {
				conn.Close()
			}
		})
	}
	asking.Wait()
	for i, n := range managers {
		if answers[i] {
			up = append(up, n.Hostname+" ("+n.Address+")")
		}
	}
	return up
}

// rotateDue performs the key rotations that an earlier leader or a recovery left pending.
func (m *Manager) rotateDue(ctx context.Context) {
	for {
		// Wait until the clocks allow this leader to commit changes.
		if now, err := m.clocks.CommandTime(ctx, m.store); err == nil && m.store.View().CheckTime(now) == nil {
			break
		}
		if !warden.Sleep(ctx, warden.ReportPeriod) {
			return
		}
	}
	m.awaitNodes(ctx)
	m.keys.Resume(ctx)
}

// awaitNodes waits until the keys can be rotated safely after a recovery. That is when every node
// has reconnected, or has been away for so long that it accepts a manager's key that it has not
// pinned. An earlier change of this manager's key would lock out nodes that are about to return.
func (m *Manager) awaitNodes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, warden.PinStale+warden.NodeDownAfter)
	defer cancel()
	for {
		v := m.store.View()
		if c := v.Cluster(); c.GetRecoveredGeneration() != c.GetIssuingGeneration() || len(control.Missing(v, m.hears)) == 0 {
			return
		}
		if !warden.Sleep(ctx, warden.ReportPeriod) {
			return
		}
	}
}

// hears reports whether the node has a session.
func (m *Manager) hears(id string) bool {
	return id == m.cfg.NodeID || m.leader.Liveness(id) == api.Liveness_LIVENESS_READY
}
