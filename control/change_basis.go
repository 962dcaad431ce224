package control

import (
	"warden"
	"warden/api"
)

// checkBasis returns CodeConflict if an update is based on another version than the record's. The
// version 0 fits all. done is true if an earlier run of this call has changed the version.
func (s *call) checkBasis(op string, meta *api.Meta, version uint64) (done bool, err error) {
	switch {
	case version == 0 || version == meta.GetVersion():
		return false, nil
	case s.request.effect(s.view()) != nil:
		return true, nil
	}
	return false, warden.Hint(warden.Errorf(warden.CodeConflict, op, "somebody else changed it: it has version %d, and this update is based on version %d", meta.GetVersion(), version),
		"read it again, and repeat the update")
}
