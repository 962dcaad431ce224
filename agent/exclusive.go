package agent

// claimFolders reports whether the task may start as far as other writers on this node are
// concerned. An exclusive task then counts as a writer. Managers check the same, but may have given
// up a task that still runs, and a guarded node trusts no manager. The caller holds Agent.mu.
func (t *task) claimFolders() bool {
	if !t.record.GetSpec().GetExclusive() {
		return true
	}
	if !t.settled {
		return false
	}
	for _, other := range t.a.tasks {
		awaitsTurn := other.record.GetSpec().GetExclusive() && other.exec == nil && !other.claimed
		if other == t || other.status.GetState().Ended() || awaitsTurn {
			continue
		}
		// An adopted task without a record may belong to any service.
		if other.record == nil {
			return false
		}
		sameService := other.record.GetServiceName() == t.record.GetServiceName()
		if sameService && t.record.CommonFolder(other.record) != "" {
			return false
		}
	}
	t.claimed = true
	return true
}

// hasNoStrays reports whether the session has named all tasks of this node, and every other task
// has ended.
func (s *session) hasNoStrays() bool {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	for _, t := range s.a.tasks {
		if t.dropping && !t.status.GetState().Ended() {
			return false
		}
	}
	return s.assigned.Complete
}
