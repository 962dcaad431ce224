package api

// Fallback returns what the service's tasks return to if the present update fails, or nil if
// nothing is known to work. That is the previous spec, unless the update brings renewed secrets.
func (s *Service) Fallback() *PreviousSpec {
	status, previous := s.GetUpdateStatus(), s.GetPrevious()
	switch versions := status.GetVersionsBefore(); {
	case len(versions) == 0:
		return previous
	case status.GetRenews():
		return &PreviousSpec{Spec: s.GetSpec(), SpecVersion: s.GetSpecVersion(), SecretVersions: versions}
	case previous != nil:
		return &PreviousSpec{Spec: previous.GetSpec(), SpecVersion: previous.GetSpecVersion(), SecretVersions: versions}
	}
	return nil
}

// RollbackTarget returns what an operator's rollback restores, or nil. That is the previous spec.
// The rollback undoes a renewal instead if the renewal has failed, or if it is under way and the
// service has no previous spec.
func (s *Service) RollbackTarget() *PreviousSpec {
	status := s.GetUpdateStatus()
	failed, underWay := status.GetState() == UpdateState_UPDATE_PAUSED, status.GetState() == UpdateState_UPDATE_UPDATING
	if status.GetRenews() && (failed || underWay && s.GetPrevious() == nil) {
		return s.Fallback()
	}
	return s.GetPrevious()
}
