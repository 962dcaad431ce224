package control

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/store"
)

// The apply decides what an operator may change. The functions in this file ask the same rules
// before a command is proposed. A denied call therefore has no side effect, and takes no place in
// the raft log or among the stored results.

// planAllowed plans one attempt at a change, and refuses the change if the apply would deny it. It
// checks the planned operations even if the object is already as the caller wants it.
func (s *call) planAllowed(v *store.View, plan func(*store.View) (change, error)) (change, error) {
	if s.actor.Kind == policy.KindOperator {
		o, err := v.Acting(s.actor)
		if err != nil {
			return change{}, denied(err)
		}
		s.grants = o.Grants
	}
	c, err := plan(v)
	if err != nil {
		return c, err
	}
	if err := s.authorise(v, c.ops...); err != nil || c.already != nil {
		return c, err
	}
	if err := s.tooEarly(v, c.action, "older managers do not know this call"); err != nil {
		return c, err
	}
	return c, s.checkGuards(v, c.ops)
}

// tooEarly refuses the call while the apply version is below the first version in the call's rule.
// Every change passes this check. A handler checks earlier in order to give its own reason.
func (s *call) tooEarly(v *store.View, op, why string) error {
	if v.ApplyVersion() < s.rule.Since {
		return upgradeFirst(op, "%s", why)
	}
	return nil
}

// authorise refuses operations that the apply would deny.
func (s *call) authorise(v *store.View, ops ...*api.Operation) error {
	return denied(v.Authorise(s.actor, ops))
}

// owns refuses a record that the caller sees but may not change. Plans call owns first, so that the
// caller hears of the missing grant instead of some other obstacle.
func (s *call) owns(v *store.View, r store.Record) error {
	if n, ok := r.(*api.Node); ok { // The removal of a node needs more than a change does.
		return s.authorise(v, store.Put(n, n.Meta.Version))
	}
	return s.authorise(v, store.Delete(r))
}

// requireAll is like require for several zones. Call it before looking up the zones, because the
// caller's view lacks the zones of others.
func (s *call) requireAll(right policy.Right, zones ...string) error {
	for _, zone := range zones {
		if err := s.require(right, zone); err != nil {
			return err
		}
	}
	return nil
}

// zoneFor returns the zone of a new object, and requires the right there. If the request names no
// zone, a limited operator's object gets the operator's only zone. For other callers the zone then
// stays empty. Errors: CodeDenied; CodeInvalid if the operator has several zones.
func (s *call) zoneFor(right policy.Right, asked string) (zone string, err error) {
	if zone = asked; zone == "" && s.limited() {
		if zone, err = policy.OwnZone(s.grants, right); err != nil {
			return "", err
		}
	}
	return zone, s.require(right, cmp.Or(zone, warden.DefaultZone))
}

// zonesFor is like zoneFor for a secret, config, login or network.
func (s *call) zonesFor(asked []string) ([]string, error) {
	if len(asked) > 0 || !s.limited() {
		return asked, s.requireAll(policy.Deploy, asked...)
	}
	zone, err := s.zoneFor(policy.Deploy, "")
	return []string{zone}, err
}

// placeSpec gives the spec its zone as zoneFor does.
func (s *call) placeSpec(spec *api.ServiceSpec) (err error) {
	spec.Task.Zone, err = s.zoneFor(policy.Deploy, spec.Task.Zone)
	return err
}

// denial marks a refusal by the policy that no command has recorded in the audit log.
type denial struct{ error }

func (d denial) Unwrap() error { return d.error }

// denied marks err as a denial if its code is CodeDenied.
func denied(err error) error {
	if warden.CodeOf(err) != warden.CodeDenied {
		return err
	}
	return denial{err}
}
