package state

import (
	"warden"
	"warden/api"
)

// Acting returns the record of the operator who is the actor. The actor's key must still exist, and
// must not have expired at the time of the state. Errors: CodeDenied.
func (v *View) Acting(a *api.Actor) (*api.Operator, error) {
	o := v.Operator(a.GetId())
	return o, checkActing(a, o, v.time)
}

func checkActing(a *api.Actor, o *api.Operator, now int64) error {
	const hint = "ask an admin for a new invitation: `wardenctl operator invite NAME`"
	switch key := o.Key(a.GetKeyId()); {
	case o == nil:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "operator %s was removed", warden.Clip(a.GetName())), hint)
	case key == nil:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "this key of operator %s was removed", o.GetName()), hint)
	case key.GetExpiresNs() <= now:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "this key of operator %s has expired", o.GetName()), hint)
	}
	return nil
}
