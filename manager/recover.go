package manager

import (
	"context"
	"net"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/door"
	"warden/peers"
	"warden/store"
	"warden/store/rafttransport"
)

// Recovered is what a recovery found and did.
type Recovered struct {
	store.Found
	Self  *api.ManagerInfo // this manager, as nodes find it
	Gone  []*api.Node      // managers that were removed
	Nodes []*api.Node      // all others, this manager aside
}

// Recover makes the state in cfg.Dir that of a cluster of this manager alone, whose other managers are gone for good. Nothing may run on it.
// commit is called when all is known, right before the change: its error leaves everything as it was. A manager that still answers is
// a reason to refuse: with CodeInUse, since two clusters would fight over the nodes.
//
// What keeps the others out: their records are gone and their tombstones are in the snapshot that this manager starts from, so that no
// door is open to them from the first moment on, whatever term or index they have; nodes get a list of managers without them
// with their first session; and awaitNodes brings a new issuing CA, after which their leaves count nowhere.
func Recover(ctx context.Context, cfg Config, commit func(Recovered) error) (Recovered, error) {
	t := rafttransport.New(cfg.NodeID, func(context.Context, string) (net.Conn, error) {
		return nil, warden.Errorf(warden.CodeUnavailable, "dialling peer", "a recovery asks nobody")
	}, cfg.Logger)
	defer t.Close()
	var r Recovered
	_, err := store.Recover(storeConfig(cfg, t), func(v *store.View, found store.Found) ([]*api.Operation, error) {
		ops, gone, err := control.Recovery(v, cfg.NodeID, time.Now())
		if err != nil {
			return nil, err
		}
		r = Recovered{Found: found, Self: peers.Info(v.Node(cfg.NodeID)), Gone: gone}
		for _, n := range v.Nodes() {
			if n.Id != cfg.NodeID && v.Node(n.Id).EffectiveRole() != api.Role_ROLE_MANAGER {
				r.Nodes = append(r.Nodes, n)
			}
		}
		if up := answering(ctx, cfg, v, gone); len(up) > 0 {
			return nil, warden.Hint(warden.Errorf(warden.CodeInUse, "restoring the cluster from this manager alone", "other managers are up: %s", strings.Join(up, ", ")),
				"if they are a majority, start this daemon again: no recovery is needed. Otherwise stop their daemons, and run the recovery on the manager with the newest state (--dry-run shows it)")
		}
		return ops, commit(r)
	})
	return r, err
}

// answering returns the names of the managers that prove to be up.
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

// rotateDue lets the keys be rotated that an earlier leader, or a recovery, left to be rotated.
func (m *Manager) rotateDue(ctx context.Context) {
	for {
		if now, err := m.clocks.CommandTime(ctx, m.store); err == nil && m.store.View().CheckTime(now) == nil { // else this leader can change nothing yet
			break
		}
		if !warden.Sleep(ctx, warden.ReportPeriod) {
			return
		}
	}
	m.awaitNodes(ctx)
	m.keys.Resume(ctx)
}

// awaitNodes returns when the keys that a recovery left to be rotated may be: once every node was heard again, or has been away for so long
// that it takes this manager by another key than the one it knows. Sooner, a new key of this manager would shut nodes out that are about to
// come back.
func (m *Manager) awaitNodes(ctx context.Context) {
	patience := time.NewTimer(warden.PinStale + warden.NodeDownAfter)
	defer patience.Stop()
	for {
		v := m.store.View()
		if c := v.Cluster(); c.GetRecoveredGeneration() != c.GetIssuingGeneration() || len(control.Missing(v, m.hears)) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-patience.C:
			return
		case <-time.After(warden.ReportPeriod):
		}
	}
}

// hears reports whether the node has a session.
func (m *Manager) hears(id string) bool {
	return id == m.cfg.NodeID || m.leader.Liveness(id) == api.Liveness_LIVENESS_READY
}
