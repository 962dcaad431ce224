package state

// StopCounting makes the state skip all the work for quotas.
func (s *State) StopCounting() { s.db.unmetered = true }
