package core

import (
	"cmp"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/guard"
	"warden/policy"
	"warden/store"
)

// The apply decides what an operator may change. The functions in this file ask the same rules
// before a command is proposed. A denied call therefore has no side effect, and takes no place in
// the raft log or among the stored results.

// planAllowed plans one attempt at a change, and refuses the change if the apply would deny it. It
// checks the planned operations even if the object is already as the caller wants it.
func (s *Call) planAllowed(v *store.View, plan func(*store.View) (Change, error)) (Change, error) {
	if s.Actor.Kind == policy.KindOperator {
		if _, err := v.Acting(s.Actor); err != nil {
			return Change{}, Denied(err)
		}
		s.Grants = s.Caller(v).GetGrants()
	}
	c, err := plan(v)
	if err != nil {
		return c, err
	}
	if err := s.Authorise(v, c.Ops...); err != nil || c.Already != nil {
		return c, err
	}
	if err := s.checkSince(v, c.Action); err != nil {
		return c, err
	}
	return c, s.Guards().CheckGuards(v, c.Ops)
}

// checkSince refuses a call that the last release lacks, until all managers know it.
func (s *Call) checkSince(v *store.View, op string) error {
	if RulesOf(v) < s.Rule.Since {
		return ManagersTooOld(op, "older managers do not know this call")
	}
	return nil
}

// Authorise refuses operations that the apply would deny.
func (s *Call) Authorise(v *store.View, ops ...*api.Operation) error {
	return Denied(v.AsOf(time.Now().UnixNano()).Authorise(s.Actor, ops))
}

// AuthoriseExec refuses a caller whose grants do not allow a command in the task.
func (s *Call) AuthoriseExec(v *store.View, t *api.Task) error {
	return Denied(v.AsOf(time.Now().UnixNano()).AuthoriseExec(s.Actor, t))
}

// Owns refuses a record that the caller sees but may not change. Plans call Owns first, so that the
// caller hears of the missing grant instead of some other obstacle.
func (s *Call) Owns(v *store.View, r store.Record) error {
	if n, ok := r.(*api.Node); ok { // The removal of a node needs more than a change does.
		return s.Authorise(v, store.Put(n, n.Meta.Version))
	}
	return s.Authorise(v, store.Delete(r))
}

// RequireAll is like Require for several zones. Call it before looking up the zones, because the
// caller's view lacks the zones of others.
func (s *Call) RequireAll(right policy.Right, zones ...string) error {
	for _, zone := range zones {
		if err := s.Require(right, zone); err != nil {
			return err
		}
	}
	return nil
}

// ZoneFor returns the zone of a new object, and requires the right there. If the request names no
// zone, a limited operator's object gets the operator's only zone. For other callers the zone then
// stays empty. Errors: CodeDenied; CodeInvalid if the operator has several zones.
func (s *Call) ZoneFor(right policy.Right, asked string) (zone string, err error) {
	if zone = asked; zone == "" && s.Limited() {
		if zone, err = policy.OwnZone(s.Grants, right); err != nil {
			return "", err
		}
	}
	return zone, s.Require(right, cmp.Or(zone, warden.DefaultZone))
}

// ZonesFor is like ZoneFor for a secret, config, login or network.
func (s *Call) ZonesFor(asked []string) ([]string, error) {
	if len(asked) > 0 || !s.Limited() {
		return asked, s.RequireAll(policy.Deploy, asked...)
	}
	zone, err := s.ZoneFor(policy.Deploy, "")
	return []string{zone}, err
}

// PlaceSpec gives the spec its zone as ZoneFor does.
func (s *Call) PlaceSpec(spec *api.ServiceSpec) (err error) {
	spec.Task.Zone, err = s.ZoneFor(policy.Deploy, spec.Task.Zone)
	return err
}

// denial marks a refusal by the policy that no command has recorded in the audit log.
type denial struct{ error }

func (d denial) Unwrap() error { return d.error }

// Denied marks err as a denial if its code is CodeDenied.
func Denied(err error) error {
	if warden.CodeOf(err) != warden.CodeDenied {
		return err
	}
	return denial{err}
}

// AsDenial marks err as a denial, whatever its code.
func AsDenial(err error) error { return denial{err} }

// Guards returns the charters of the guarded zones, and their checks.
func (s *Server) Guards() guarded.Checker { return guarded.Checker{Charters: &s.charters} }

// Guards is like Server.Guards, but its checks know whether the call is a trial.
func (s *Call) Guards() guarded.Checker {
	return guarded.Checker{Charters: &s.charters, Trial: s.Trial != nil}
}

// GuardValue checks the next version of a secret or config. If next is for a guarded zone,
// GuardValue marks it as guarded and gives it the version under which the charter lists data.
func (s *Call) GuardValue(v *store.View, next *api.Secret, version uint64, data []byte, verb string) error {
	zone, command := guarded.FirstGuarded(v, next.Zones...), lookup.NounOf(next)+" "+verb
	switch {
	case zone == "" && version != 0:
		return warden.Errorf(warden.CodeWrongZone, "", "the value is signed, but the managers do not know its zone as a guarded zone")
	case zone == "":
		return nil
	case len(next.Zones) > 1:
		return guarded.NotInGuarded(v, "it shares no "+lookup.NounOf(next)+" with another zone", zone)
	case s.Trial != nil:
		version = cmp.Or(version, next.CurrentVersion)
	case version == 0:
		return guarded.Unsigned(zone, command)
	case version < next.CurrentVersion && s.Request.Effect(v) == nil:
		return warden.Errorf(warden.CodeExists, "", "the managers already have version %d", next.CurrentVersion-1)
	}
	next.Guarded, next.CurrentVersion = true, version
	return s.Guards().Signed(v, zone, command, func(c *guard.Charter) bool {
		line := c.Value(next.Config, next.Name, version)
		return len(data) > 0 && guard.HashOf(line.GetHash()) == guard.Sum(data) && line.Templated == (next.TemplateDriver != "")
	})
}
