package guard

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Match returns the spec that a node runs when a manager claims that a task of the service has the
// given spec. The result is a copy of a signed spec. It takes from the claim only the IDs, and the
// choice among the listed versions of each secret and config that the order does not pin.
//
// Match also returns the orders that cover the task, newest first. Several orders cover a task if
// they differ only in settings whose change replaces no task, such as ports. A running task thus
// stays valid when the order that started the task gives way to such an order.
//
// The caller checks the zone's policy. Errors: CodeDenied.
func (c *Charter) Match(service string, claimed *api.TaskSpec) (signed *api.TaskSpec, orders []*Order, err error) {
	foundEqual := false
	for _, o := range c.Orders(service) {
		bound := bind(o.Spec.GetTask(), claimed)
		if bound == nil || api.Changed(bound, claimed) {
			continue
		}
		orders = append(orders, o)
		// The task gets the newest order that equals the claim, or else the newest that covers it.
		if signed == nil {
			signed = bound
		}
		if !foundEqual && proto.Equal(bound, claimed) {
			signed, foundEqual = bound, true
		}
	}
	if signed == nil {
		return nil, nil, c.whyUnsigned(service, claimed)
	}
	if err := cmp.Or(c.CheckReferences(signed), c.checkUses(orders[0])); err != nil {
		return nil, nil, err
	}
	return signed, orders, nil
}

// Covers reports whether an order with the signed spec covers a task with the claimed spec, as in
// Match. It does not check that the charter lists what the spec refers to.
func Covers(signed, claimed *api.TaskSpec) bool {
	bound := bind(signed, claimed)
	return bound != nil && !api.Changed(bound, claimed)
}

// MatchService returns the newest listed order that equals a manager's spec of a service. The spec
// may have IDs and another number of replicas. It may also pin listed versions of secrets and
// configs, as a rollback does. Errors: CodeDenied.
func (c *Charter) MatchService(claimed *api.ServiceSpec) (*Order, error) {
	for _, o := range c.Orders(claimed.GetName()) {
		bound := bind(o.Spec.GetTask(), claimed.GetTask())
		if bound == nil {
			continue
		}
		spec := api.Shallow(o.Spec)
		spec.Task, spec.Replicas = bound, claimed.GetReplicas()
		if !proto.Equal(spec, claimed) {
			continue
		}
		if err := cmp.Or(c.CheckReferences(bound), c.checkUses(o)); err != nil {
			return nil, err
		}
		return o, nil
	}
	return nil, c.whyUnsigned(claimed.GetName(), claimed.GetTask())
}

// bind returns a copy of the signed spec with the IDs and versions of the claim. It returns nil if
// the claim lacks a secret, a config or a network of the signed spec.
func bind(signed, claimed *api.TaskSpec) *api.TaskSpec {
	if signed == nil || claimed == nil {
		return nil
	}
	bound := api.Clone(signed)
	if !bindFiles(bound.Secrets, claimed.Secrets) || !bindFiles(bound.Configs, claimed.Configs) || !bindNetworks(bound.Network.GetNetworks(), claimed.Network.GetNetworks()) {
		return nil
	}
	return bound
}

func bindFiles(signed, claimed []*api.SecretReference) bool {
	for _, r := range signed {
		i := slices.IndexFunc(claimed, func(c *api.SecretReference) bool { return c.GetTarget() == r.Target })
		if i < 0 || claimed[i].GetSecretName() != r.SecretName {
			return false
		}
		pinned := r.Version != 0
		if pinned && claimed[i].GetVersion() != r.Version {
			return false
		}
		r.SecretId, r.Version = claimed[i].GetSecretId(), claimed[i].GetVersion()
	}
	return true
}

func bindNetworks(signed, claimed []*api.NetworkAttachment) bool {
	for _, n := range signed {
		i := slices.IndexFunc(claimed, func(c *api.NetworkAttachment) bool { return c.GetNetworkName() == n.NetworkName })
		if i < 0 {
			return false
		}
		n.NetworkId = claimed[i].GetNetworkId()
	}
	return true
}

// whyUnsigned explains why no order covers the claim.
func (c *Charter) whyUnsigned(service string, claimed *api.TaskSpec) error {
	orders := c.Orders(service)
	switch {
	case len(orders) == 0:
		return denied("the charter of zone %s does not list service %q", c.zone, warden.Clip(service))
	case orders[0].Err != nil:
		return warden.Recode(warden.CodeDenied, "reading order "+orders[0].Hash.Short()+" of service "+service, orders[0].Err)
	}
	newest := orders[0].Spec.Task
	have := claimed.ProtoReflect()
	want := bind(newest, claimed)
	if want == nil {
		want, have = newest, Unbound(&api.ServiceSpec{Task: claimed}).Task.ProtoReflect()
	}
	detail, fields := "", have.Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); !want.ProtoReflect().Get(f).Equal(have.Get(f)) {
			detail = cmp.Or(detail, `: the field "`+string(f.Name())+`" differs from the newest order`)
		}
	}
	return denied("the signers of zone %s have not signed this spec of service %s%s", c.zone, service, detail)
}
