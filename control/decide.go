package control

import (
	"warden"
	"warden/api"
	"warden/policy"
)

// decide authorises one call. The action is the method. For an operator, this is only the first
// check: the call must still check the zone of each record that it reads or changes.
func (s *Server) decide(a *api.Actor, method string, req any) (*call, error) {
	if a == nil {
		return nil, warden.Errorf(warden.CodeDenied, "calling "+method, "the caller is not authenticated")
	}
	c := &call{Server: s, actor: a, rule: rules[method]}
	if a.Kind == policy.KindOperator {
		if err := c.permit(method, req); err != nil {
			return nil, c.recordDenial(method, req, denied(err))
		}
		return c, nil
	}
	resource := resourceOf(req)
	d := policy.Decide(policy.Subject{Kind: a.Kind, Name: a.Name}, method, resource)
	if !d.Allow {
		s.cfg.Logger.Warn("denied a call", "subject", a.Kind+":"+a.Name, "via", a.Via, "action", method, "resource", resource, "reason", d.Reason)
		return nil, d.Err("calling " + method)
	}
	return c, nil
}

// permit looks up the operator's grants, and checks them against the policy's table of calls.
func (s *call) permit(method string, req any) error {
	o, err := s.cfg.Store.View().Acting(s.actor)
	if err != nil {
		return err
	}
	s.grants = o.Grants
	return policy.Permit(o.Name, o.Grants, method, zoneOf(req))
}

// limited reports whether the caller is an operator who is not an admin.
func (s *call) limited() bool {
	return s.actor.Kind == policy.KindOperator && !policy.Holds(s.grants, policy.Administer, "")
}

// holds reports whether the caller has the right in the zone. An empty zone asks for the right in
// the whole cluster.
func (s *call) holds(right policy.Right, zone string) bool {
	return !s.limited() || policy.Holds(s.grants, right, zone)
}

// require is like holds, but returns a refusal that names the missing grant. Errors: CodeDenied.
func (s *call) require(right policy.Right, zone string) error {
	if !s.limited() {
		return nil
	}
	return denied(policy.Require(s.actor.Name, s.grants, right, zone))
}

// resourceOf names what a request is about, for the decision and the log.
func resourceOf(req any) string {
	switch r := req.(type) {
	case interface{ GetReference() string }:
		return r.GetReference()
	case interface{ GetName() string }:
		return r.GetName()
	case *api.CreateServiceRequest:
		return r.GetSpec().GetName()
	case *api.ResolveImageRequest:
		return r.GetImage()
	case *api.LogInRequest:
		return r.GetRegistry()
	}
	return ""
}

// zoneOf returns a zone that the request names, or "".
func zoneOf(req any) string {
	switch r := req.(type) {
	case interface{ GetSpec() *api.ServiceSpec }:
		return r.GetSpec().GetTask().GetZone()
	case interface{ GetZone() string }:
		return r.GetZone()
	case interface{ GetZones() []string }:
		if zones := r.GetZones(); len(zones) > 0 {
			return zones[0]
		}
	}
	return ""
}
