package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
)

// Held reports whether the cluster was restored from a backup and has not been resumed yet.
func (v *View) Held() bool { return isHeld(v.Cluster()) }

// Outdated returns the secrets and configs that have lost a rotation in a restore, and have not got
// a new version since.
func (v *View) Outdated() []*api.OutdatedFile {
	return slices.DeleteFunc(slices.Clone(v.Cluster().GetRestore().GetOutdated()), func(o *api.OutdatedFile) bool {
		f := v.File(o.Id)
		return f == nil || f.CurrentVersion != o.Version
	})
}

func isHeld(c *api.Cluster) bool {
	return c.GetApplyVersion() >= warden.RestoreVersion && c.GetRestore().GetHeld()
}

// restored reports whether the node has not been approved since a restore.
func (x *tx) restored(n *api.Node) bool {
	return x.version() >= warden.RestoreVersion && n.GetRestored()
}

// catchesUp reports whether the command is a restore that brings the node's record up to date. The
// node has then already taken the steps of its promotion or of its move to another zone.
func (x *tx) catchesUp(n *api.Node) bool {
	return x.restored(n) && x.restores()
}

// restores reports whether the command is a step of a restore.
func (x *tx) restores() bool {
	return x.cmd.GetActor().GetKind() == "system" && x.cmd.GetActor().GetName() == "restore"
}

// ruleRestoredExposure checks an exposure that a restore has read from the audit log, and marks it
// if its node is compromised. The restored state may lack its secret.
func ruleRestoredExposure(x *tx, e *api.Exposure) error {
	if t := as[*api.Tombstone](x.find(api.Kind_KIND_TOMBSTONE, e.GetNodeId())); t.GetTheft() != nil {
		e.Theft = theftOf(x, e, t)
	}
	if e.GetId() != ExposureID(e.GetNodeId(), e.GetSecretId(), e.GetVersion()) {
		return invalid("its ID does not match its node, secret and version")
	}
	return cmp.Or(checkID("the node's ID", e.GetNodeId()), checkID("the secret's ID", e.GetSecretId()))
}

// ruleReturn takes the place of ruleApproval for a node that has not been approved since a restore.
// Only an approval ends that state, and the approval may come with a new key.
func ruleReturn(x *tx, next *api.Node) {
	approved := next.GetApprovedNs() != 0
	next.Restored = !approved
	if approved {
		next.ApprovedNs = x.now
	}
}

// ruleHeldManagers keeps a held cluster at one manager. A further manager would get every secret
// before the restore is checked, and the leader could not ask that manager's nodes for their tasks.
func ruleHeldManagers(x *tx, old, next *api.Node) error {
	if !isManager(next) || isManager(old) || !isHeld(x.cluster()) {
		return nil
	}
	return warden.Hint(invalid("the cluster is held after a restore, and takes no further manager"), "run `wardenctl swarm resume` first")
}

// Reopen makes the two changes to a backup's state that no command may make. Call it only before
// the state is replicated, and after a command has brought the state's time up to date.
//
// The audit records before auditFirst count as pruned, because the backup lacks them.
//
// Task.refreshes jumps to the number of seconds since 1970 in each task whose files
// change in place. A node replaces a task's files when this count differs from the last one that it
// has seen. After a restore, a small count could come a second time with other values.
func (s *State) Reopen(auditFirst uint64) {
	if auditFirst > s.log.age.GetPruned()+1 {
		s.log.age = prunedTo(s.log.age, auditFirst)
	}
	txn := s.db.edit()
	for _, t := range s.View().PresentTasks() {
		if t.Holds() && slices.ContainsFunc(t.GetSpec().Files(), (*api.SecretReference).InPlace) {
			t = api.Shallow(t)
			t.Refreshes = max(t.Refreshes+1, uint32(s.time/1e9))
			txn.put(api.Kind_KIND_TASK, t)
		}
	}
	s.db = txn.commit()
}
