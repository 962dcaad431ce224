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

// housekeeping runs once a minute while this manager leads. It removes expired data, and retries
// operations that may have become possible.
func (m *Manager) housekeeping(ctx context.Context) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	ager := &auditAger{store: m.store, actor: store.System("housekeeping", m.cfg.NodeID)}
	ager.begin()
	warn := func(err error, message string) {
		if err != nil && ctx.Err() == nil {
			m.logger.Warn(message, "error", err)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		warn(m.forgetTokens(ctx), "failed to remove ended tokens")
		warn(m.keys.AgeDEKs(ctx, time.Now()), "failed to ask for new DEKs")
		warn(m.connectNodes(ctx), "failed to give nodes their addresses")
		warn(m.noteCertificates(ctx), "failed to note the certificates of nodes")
		warn(ager.step(ctx), "failed to apply the retention of the audit log")
	}
}

// noteCertificates adds the current certificate to Node.Issued in records that predate apply
// version 4, so that the certificate can be revoked.
func (m *Manager) noteCertificates(ctx context.Context) error {
	v := m.store.View()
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
		// After a conflict, the next round tries again.
		if _, err := m.store.Propose(ctx, m.command("housekeeping", "note certificates", some...)); err != nil && warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
	}
	return nil
}

// notedAtOnce is the maximum number of node records that noteCertificates puts into one command.
const notedAtOnce = 50

// forgetTokens deletes tokens that expired or were revoked more than TokenKept ago. They are kept
// until then so that a refused join can be told the reason.
func (m *Manager) forgetTokens(ctx context.Context) error {
	before := time.Now().Add(-warden.TokenKept).UnixNano()
	for _, t := range m.store.View().Tokens() {
		if t.ExpiresNs > before && (t.RevokedNs == 0 || t.RevokedNs > before) {
			continue
		}
		_, err := m.store.Propose(ctx, m.command("housekeeping", "remove token", store.Delete(t)))
		if err != nil && warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
	}
	return nil
}

// waitingMax is the maximum number of nodes that connectNodes puts into one command.
const waitingMax = 500

// connectNodes makes the store retry the network setup of nodes that cannot connect tasks. The
// setup fails if the address pools are used up, or if another node has the same tunnel key. The
// removal of a node or a network may have fixed either cause.
func (m *Manager) connectNodes(ctx context.Context) error {
	v := m.store.View()
	var ops []*api.Operation
	for _, n := range v.Nodes() {
		if len(n.GetDescription().GetNetwork().GetKeys()) > 0 && !n.Connects() && len(ops) < waitingMax {
			// Without a description, the operation uses the description in the record.
			ops = append(ops, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: n.Id}}})
		}
	}
	if len(ops) == 0 {
		return nil
	}
	_, err := m.store.Propose(ctx, m.command("housekeeping", "", ops...))
	return err
}

// command returns a command whose author is the named component of this manager.
func (m *Manager) command(part, action string, ops ...*api.Operation) *api.Command {
	return store.NamedCommand(action, store.System(part, m.cfg.NodeID), ops...)
}
