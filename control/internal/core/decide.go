package core

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/internal/access/tempaccess"
	"warden/policy"
)

// decide authorises one call. The action is the method. For an operator, this is only the first
// check: the call must still check the zone of each record that it reads or changes.
func (s *Server) decide(a *api.Actor, method string, req any) (*Call, error) {
	if a == nil {
		return nil, warden.Errorf(warden.CodeDenied, "calling "+method, "the caller is not authenticated")
	}
	c := &Call{Server: s, Actor: a, Rule: Rules()[method]}
	if a.Kind == policy.KindOperator {
		if err := c.permit(method, req); err != nil {
			return nil, c.recordDenial(req, Denied(err))
		}
		return c, nil
	}
	resource := lookup.ResourceOf(req)
	d := policy.Decide(policy.Subject{Kind: a.Kind, Name: a.Name}, method, resource)
	if !d.Allow {
		s.Logger.Warn("denied a call", "subject", a.Kind+":"+a.Name, "via", a.Via, "action", method, "resource", resource, "reason", d.Reason)
		return nil, d.Err("calling " + method)
	}
	return c, nil
}

// permit looks up the operator's grants, and checks them against the policy's table of calls.
func (s *Call) permit(method string, req any) error {
	v := s.Store.View()
	if s.Trial != nil {
		v = s.Trial.View()
	}
	if _, err := v.Acting(s.Actor); err != nil {
		return err
	}
	o := s.Caller(v)
	s.Grants = o.Grants
	return cmp.Or(policy.Permit(o.Name, o.Grants, method, lookup.ZoneOf(req)), tempaccess.Of(o, s.Actor.KeyId).Call(req))
}

// Limited reports whether the caller is an operator who is not an admin.
func (s *Call) Limited() bool {
	return s.Actor.Kind == policy.KindOperator && !policy.Holds(s.Grants, policy.Administer, "")
}

// Holds reports whether the caller has the right in the zone. An empty zone asks for the right in
// the whole cluster.
func (s *Call) Holds(right policy.Right, zone string) bool {
	return !s.Limited() || policy.Holds(s.Grants, right, zone)
}

// Require is like Holds, but returns a refusal that names the missing grant. Errors: CodeDenied.
func (s *Call) Require(right policy.Right, zone string) error {
	if !s.Limited() {
		return nil
	}
	return Denied(policy.Require(s.Actor.Name, s.Grants, right, zone))
}
