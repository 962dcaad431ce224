package control

import (
	"warden"
	"warden/api"
	"warden/policy"
	"warden/store"
)

// view returns this replica's newest state as the caller sees it. Every answer and every plan of a
// change starts from view or from narrow. TestEveryViewIsNarrowed lists the exceptions.
func (s *call) view() *store.View {
	if s.trial != nil {
		return s.narrow(s.trial.View())
	}
	return s.narrow(s.cfg.Store.View())
}

// narrow returns v as the caller sees it. The grants are those in v, so a stream sees no more than
// its operator may see at the moment.
func (s *call) narrow(v *store.View) *store.View {
	if s.actor.Kind != policy.KindOperator {
		return v
	}
	return v.Narrow(v.Operator(s.actor.Id))
}

// checkNothingHidden refuses an operator's update that would replace a value with the placeholder
// that viewers get instead of the value. Errors: CodeInvalid.
func (s *call) checkNothingHidden(now, next *api.TaskSpec) error {
	part := store.HiddenPart(next)
	if s.actor.Kind != policy.KindOperator || part == "" || part == store.HiddenPart(now) {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s has the value (hidden), which viewers get instead of the real value", part),
		"read the service again with the role deployer, and repeat the update")
}
