package core

import (
	"time"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/store"
)

// Seen returns this replica's newest state as the caller sees it. Every answer and every plan of a
// change starts from Seen or from narrow. TestEveryViewIsNarrowed lists the exceptions.
func (s *Call) Seen() *store.View {
	if s.Trial != nil {
		return s.narrow(s.Trial.View())
	}
	return s.narrow(s.Store.View())
}

// narrow returns v as the caller sees it. The grants are those in v, so a stream sees no more than
// its operator may see at the moment.
func (s *Call) narrow(v *store.View) *store.View {
	if s.Actor.Kind != policy.KindOperator {
		return v
	}
	return v.Narrow(s.Caller(v))
}

// Caller returns the record of the calling operator in v, without the grants that have ended. It
// goes by the clock, because a leader with a full disk cannot remove such a grant.
func (s *Call) Caller(v *store.View) *api.Operator {
	return v.Whole().Operator(s.Actor.Id).At(time.Now().UnixNano())
}

// CheckNothingHidden refuses an operator's update that would replace a value with the placeholder
// that viewers get instead of the value. Errors: CodeInvalid.
func (s *Call) CheckNothingHidden(now, next *api.TaskSpec) error {
	part := store.HiddenPart(next)
	if s.Actor.Kind != policy.KindOperator || part == "" || part == store.HiddenPart(now) {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s has the value (hidden), which viewers get instead of the real value", part),
		"read the service again with the role deployer, and repeat the update")
}
