package clusterplan

import (
	"slices"

	"warden"
	"warden/api"
	"warden/policy"
)

// This file keeps an apply from locking out the last admin, or its own caller before the last step.

// adminWithLogin reports whether o is a lasting admin with a binding or a valid key of its own.
// Subjects and exported keys open only Docker's port, at which nobody can manage operators.
func (p *Plan) adminWithLogin(o *api.Operator) bool {
	return isAdmin(o) && (len(o.OidcBindings) > 0 || slices.ContainsFunc(o.Keys, func(k *api.OperatorKey) bool {
		return k.Oidc == nil && k.ParentId == "" && k.ExpiresNs > p.options.Now.UnixNano()
	}))
}

func (s *state) anyOperator(is func(*api.Operator) bool) bool {
	for _, o := range s.operators {
		if is(o) {
			return true
		}
	}
	return false
}

// mayApply reports whether the caller could make a step if o were the caller's record.
func (w *walk) mayApply(o *api.Operator) bool {
	login := w.options.Caller.GetKey().GetOidc()
	return policy.Holds(o.GetGrants(), policy.Administer, "") && (login == nil || slices.Contains(o.OidcBindings, login.Binding))
}

// putOperator records what the latest step does to an operator. next is nil if it is removed.
func (w *walk) putOperator(name string, next *api.Operator) {
	old := w.now.operators[name]
	w.now.operators[name] = next
	for _, is := range []func(*api.Operator) bool{isAdmin, w.adminWithLogin} {
		if is(old) && !is(next) && !w.now.anyOperator(is) {
			w.lastAdmin = name
		}
	}
	if name == w.caller && w.mayApply(old) && !w.mayApply(next) {
		w.callerEnds = len(w.Steps)
	}
}

func (w *walk) checkAdmins() {
	switch {
	case w.lastAdmin != "":
		w.refuse(warden.Hint(warden.Errorf(warden.CodeDenied, "",
			"the apply would lock out operator %s, who is the last admin", w.lastAdmin),
			"keep that operator's grant and login as they are, until another admin of the file has logged in; "+
				"`wardenctl operator invite NAME` makes an invitation"), operatorNamed(w.lastAdmin))
	case w.callerEnds == 0:
	case w.callerEnds < len(w.Steps):
		w.refuse(warden.Hint(warden.Errorf(warden.CodeDenied, "",
			"the apply would end your own access as operator %s before its last step", w.caller),
			"apply the file as another admin, or at a manager's socket"), operatorNamed(w.caller))
	default:
		w.note("the last step ends your own access as an admin")
	}
}
