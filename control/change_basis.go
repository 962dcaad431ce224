package control

import (
	"warden"
	"warden/api"
)

// checkBasis returns CodeConflict if an update is based on another version than the record's.
// Version 0 skips the check. done is true if an earlier attempt of this call has made the change.
func (s *call) checkBasis(op string, meta *api.Meta, version uint64) (done bool, err error) {
	switch {
	case version == 0 || version == meta.GetVersion():
		return false, nil
	case s.request.effect(s.view()) != nil:
		return true, nil
	}
	return false, warden.Hint(warden.Errorf(warden.CodeConflict, op, "somebody else has changed the record: its version is %d, and this update is based on version %d", meta.GetVersion(), version),
		"read the record again, and repeat the update")
}
