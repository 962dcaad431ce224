package daemon

import (
	"path/filepath"

	"warden"
	"warden/internal/durable"
	"warden/manager"
)

// auditTroubles returns what is wrong with the copy of the audit log. m is nil on a worker.
func (s stateDir) auditTroubles(m *manager.Manager) (troubles []error) {
	if m == nil {
		return nil
	}
	dir := filepath.Join(s.file(raftDir), "audit")
	h := m.Store().Audit().Health()
	if h.Failure != nil {
		cause := s.unwritable()
		switch {
		case cause != nil:
		case durable.IsFull(h.Failure):
			cause = s.full()
		default:
			cause = warden.Hint(h.Failure, "check "+dir+" and the kernel's log. The manager continues by itself once it can write")
		}
		troubles = append(troubles, warden.Wrap("this manager cannot write its audit log, so it keeps the records in its growing raft log", cause))
	}
	// Until the replica has caught up, a gap may consist of records that were pruned since.
	if gap, ok := h.WorstGap(); ok && m.Ready() {
		hint := "wait, and keep the other managers running until this manager has fetched the records"
		if gap.Lost {
			hint = "if a backup of this manager has the missing files of " + dir + ", copy them back. " +
				"Otherwise this message stays until the records are older than the retention"
		}
		troubles = append(troubles, warden.Hint(warden.Recode(warden.CodeCorrupt, "the audit log is incomplete", gap), hint))
	}
	return troubles
}
