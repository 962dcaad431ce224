package api

// HasKeysKnownTo reports whether the removed node was a manager, and the cluster has yet to replace
// the keys that this manager knows. Until then the manager may be a member of raft, and learn new
// keys too. A manager that a recovery has left behind does not count, because that manager has left
// raft already.
func (c *Cluster) HasKeysKnownTo(t *Tombstone) bool {
	return t.GetWasManager() && !t.GetLeftBehind() && t.GetMeta().GetIndex() > c.GetRotatedIndex()
}
