package firstfiles

import (
	"warden"
	"warden/api"
)

// Restartable reports whether Warden can replace the tasks of s because of their first files. It
// restarts neither jobs nor the containers of `docker run`. s is nil for a removed service.
func Restartable(s *api.Service) bool {
	return s != nil && !s.GetSpec().GetMode().Job() && s.GetSpec().GetRun() == nil
}

// StillInBundle reports whether a rotation has yet to remove a CA that a thief can use. Until then,
// every task trusts that CA, and no restart helps.
func StillInBundle(w *api.WorkloadCA) bool {
	r := w.GetRotation()
	return r.GetCompromised() || r.GetSlowed() || r.GetKeyKnown()
}

// TooEarly returns the error for an operator who restarts or vouches for tasks while StillInBundle
// holds. Its code is CodeInUse.
func TooEarly(op string) error {
	err := warden.Errorf(warden.CodeInUse, op, "the stolen CA is still in the bundle, so even a new task trusts it")
	return warden.Hint(err, "run the command again when `wardenctl identity status` shows that the rotation has ended")
}

// AuditAction returns the action under which the audit log records the answer.
func AuditAction(a *api.AnswerExposure) string {
	if a.GetVouchedBefore() > 0 {
		return "vouch for service"
	}
	return "restart exposed tasks"
}
