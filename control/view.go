package control

import (
	"warden/policy"
	"warden/store"
)

// view returns this replica's newest state as the caller sees it. Every answer and every plan of a
// change starts from view or from narrow. TestEveryViewIsNarrowed lists the exceptions.
func (s *call) view() *store.View { return s.narrow(s.cfg.Store.View()) }

// narrow returns v as the caller sees it. The grants are those in v, so a stream sees no more than
// its operator may see at the moment.
func (s *call) narrow(v *store.View) *store.View {
	if s.actor.Kind != policy.KindOperator {
		return v
	}
	return v.Narrow(v.Operator(s.actor.Id))
}
