package manager

import "context"

// keepAuditCopy checks this manager's copy of the audit log and fetches what the copy lacks, until
// ctx ends. It first waits for the replica to catch up, because an old view may ask for records
// that were pruned, or for managers that are gone.
func (m *Manager) keepAuditCopy(ctx context.Context) {
	select {
	case <-m.lease.Begun():
		m.store.Audit().Maintain(ctx, m.peers.AuditSources, m.reporter.Ask)
	case <-ctx.Done():
	}
}
