package deploy

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/servicespec"
)

// IdentityWarning is for a signer who gives the tasks of a service an identity.
const IdentityWarning = "managers issue the identities of tasks, so a compromised manager can pose as this service and replace its trust bundle"

// CreateService is like SetService, but refuses a service that is listed with another spec.
func (e *Edit) CreateService(spec *api.ServiceSpec) error {
	if err := e.SetService(spec); err != nil {
		return err
	}
	if e.orders[spec.Name] != nil && Lists(e.charter, api.Kind_KIND_SERVICE, spec.Name) {
		return e.exists(object{api.Kind_KIND_SERVICE, spec.Name}, "choose another name, or use `wardenctl service update "+spec.Name+"`")
	}
	return nil
}

// SetService makes a spec from servicespec.Complete the newest order of its service, unless only
// the number of replicas differs. It fills in the fields that managers would add, except for IDs.
// Add the secrets and configs of the service first.
func (e *Edit) SetService(spec *api.ServiceSpec) error {
	t := spec.Task
	if err := e.checkZones(object{api.Kind_KIND_SERVICE, spec.Name}, []string{t.Zone}); err != nil {
		return err
	}
	if spec.HasRounds() {
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s is guarded, so managers cannot start jobs there", t.Zone),
			api.GuardedRoundsHint)
	}
	for i, r := range t.Files() {
		config := i >= len(t.Secrets)
		r.Templated = e.charter.Value(config, r.SecretName, r.Version).GetTemplated()
		if added := e.values[valueObject(config, r.SecretName)]; added != nil {
			r.Templated = added.Line.Templated
		}
	}
	servicespec.Normalize(spec)
	if listed := e.charter.Orders(spec.Name); len(listed) > 0 {
		scaled := guard.Unbound(spec)
		scaled.Replicas = listed[0].Spec.GetReplicas()
		if proto.Equal(scaled, listed[0].Spec) {
			return nil
		}
	}
	o, err := e.draft.AddOrder(spec)
	if err == nil {
		e.orders[spec.Name] = o
	}
	return err
}

// Scales reports whether the entry changes the number of replicas in a service's newest order.
func (e *Edit) Scales(service string) bool {
	added, listed := e.orders[service], e.charter.Orders(service)
	return added != nil && (len(listed) == 0 || added.Spec.Replicas != listed[0].Spec.GetReplicas())
}

// Order returns the listed order of a service whose hash begins with the prefix, or the newest
// order if the prefix is empty. The order has a spec.
func (e *Edit) Order(service, prefix string) (*guard.Order, error) {
	found := slices.DeleteFunc(e.charter.Orders(service), func(o *guard.Order) bool { return !strings.HasPrefix(o.Hash.String(), strings.ToLower(prefix)) })
	see := "`wardenctl zone charter " + e.charter.Zone() + "` lists the orders"
	switch {
	case len(found) == 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "service %s has no listed order %q", service, warden.Clip(prefix)), see)
	case len(found) > 1 && prefix != "":
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "several orders of service %s begin with %q", service, prefix), see)
	case found[0].Err != nil:
		return nil, warden.Hint(warden.Wrap("reading order "+found[0].Hash.Short()+" of service "+service, found[0].Err),
			cmp.Or(warden.HintOf(found[0].Err), "get the newest guard folder from the signer of that order"))
	}
	return found[0], nil
}

// RollbackTarget returns the order to which a service goes back. previous is the spec that worked
// before the last update, according to the managers. RollbackTarget accepts only the two newest
// orders, so that a manager cannot have an older one signed again. The managers still choose
// between those two, so the caller must compare the result with the last change in the chain.
func (e *Edit) RollbackTarget(service string, previous *api.ServiceSpec) (*guard.Order, error) {
	op, command := "rolling back service "+service, "`wardenctl service rollback --order "
	o, err := e.charter.MatchService(previous)
	switch i := slices.Index(e.charter.Orders(service), o); {
	case err != nil || i < 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "the charter lists no earlier version that is known to have worked"),
			"choose an order from `wardenctl zone charter "+e.charter.Zone()+"`, and run "+command+"HASH "+service+"`")
	case i > 1:
		return nil, warden.Hint(warden.Errorf(warden.CodeDenied, op, "the managers would go back to order %s, which is %d orders before the newest", o.Hash.Short(), i),
			"if you want that order, run "+command+o.Hash.Short()+" "+service+"`")
	}
	return o, nil
}

// Drift says how the managers' spec of a service differs from base, the order from which an update
// starts. It returns "" if they agree.
func (e *Edit) Drift(base *guard.Order, stored *api.ServiceSpec) string {
	starts := "; this update starts from the newest order, " + base.Hash.Short()
	switch runs, err := e.charter.MatchService(stored); {
	case err != nil || runs.Service != base.Service:
		return "the managers have a spec of service " + base.Service + " that the charter does not list" + starts
	case runs != base:
		return "the managers say that service " + base.Service + " runs the older order " + runs.Hash.Short() + ", as after a rollback or an interrupted update" + starts +
			"; to start from the older one, add --order " + runs.Hash.Short()
	}
	pinned, signed := "", base.Spec.Task.Files()
	for i, r := range stored.Task.Files() {
		if r.Version != signed[i].Version {
			pinned = cmp.Or(pinned, "a rollback has pinned service "+base.Service+" to an older version of "+r.SecretName+starts+", which follows the current version")
		}
	}
	return pinned
}
