package manager

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/clusterkeys"
	"warden/store"
)

// housekeeping removes what time has made useless, and tries again what time may have made possible, while this manager leads.
func (m *Manager) housekeeping(ctx context.Context) error {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if err := m.forgetTokens(ctx); err != nil && ctx.Err() == nil {
			m.logger.Warn("failed to remove ended tokens", "error", err)
		}
		if err := m.keys.AgeDEKs(ctx, time.Now()); err != nil && ctx.Err() == nil {
			m.logger.Warn("failed to ask for new DEKs", "error", err)
		}
		if err := m.connectNodes(ctx); err != nil && ctx.Err() == nil {
			m.logger.Warn("failed to give nodes their addresses", "error", err)
		}
		if err := m.noteCertificates(ctx); err != nil && ctx.Err() == nil {
			m.logger.Warn("failed to note the certificates of nodes", "error", err)
		}
	}
}

// noteCertificates notes in the records of nodes from before apply version 4 which certificate they have, so that it can be revoked.
func (m *Manager) noteCertificates(ctx context.Context) error {
	v := m.store.View()
	if v.ApplyVersion() < warden.ServingVersion {
		return nil
	}
	var ops []*api.Operation
	for _, n := range v.Nodes() {
		if len(n.Issued) > 0 || len(n.Leaf) == 0 {
			continue
		}
		leaf, err := clusterkeys.IssuedAs(n.Leaf, n.LeafGeneration)
		if err != nil {
			return err
		}
		next := api.Clone(n)
		next.Issued = []*api.IssuedCertificate{leaf}
		ops = append(ops, store.Put(next, n.Meta.Version))
	}
	for some := range slices.Chunk(ops, notedAtOnce) {
		if _, err := m.store.Propose(ctx, m.command("housekeeping", some...)); err != nil && warden.CodeOf(err) != warden.CodeConflict { // else the next time
			return err
		}
	}
	return nil
}

// notedAtOnce bounds the records of nodes in one command.
const notedAtOnce = 50

// forgetTokens deletes tokens that ended TokenKept ago. Until then a try with one is told why it is refused.
func (m *Manager) forgetTokens(ctx context.Context) error {
	before := time.Now().Add(-warden.TokenKept).UnixNano()
	for _, t := range m.store.View().Tokens() {
		if t.ExpiresNs > before && (t.RevokedNs == 0 || t.RevokedNs > before) {
			continue
		}
		_, err := m.store.Propose(ctx, m.command("housekeeping", store.Delete(t)))
		if err != nil && warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
	}
	return nil
}

// waitingMax bounds the nodes that one command connects.
const waitingMax = 500

// connectNodes has the apply look again at nodes that cannot connect tasks because the address pools were used up, or because another node had their
// tunnel key. Both can have changed since they reported: a node or a network was removed.
func (m *Manager) connectNodes(ctx context.Context) error {
	v := m.store.View()
	var ops []*api.Operation
	for _, n := range v.Nodes() {
		if v.ApplyVersion() >= 3 && len(n.GetDescription().GetNetwork().GetKeys()) > 0 && !n.Connects() && len(ops) < waitingMax {
			ops = append(ops, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: n.Id}}}) // as it is described already
		}
	}
	if len(ops) == 0 {
		return nil
	}
	_, err := m.store.Propose(ctx, m.command("housekeeping", ops...))
	return err
}

// command returns a command that a part of this manager makes by itself.
func (m *Manager) command(part string, ops ...*api.Operation) *api.Command {
	return store.Command(store.System(part, m.cfg.NodeID), ops...)
}
