package signer

import (
	"context"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/internal/records"
)

// Apply makes the ordinary calls after which the cluster has what the charter lists. The charter
// must have been pushed, which also removes the services without an order. If only is set, Apply
// touches only the objects of that entry. Apply calls done after each change, and continues after
// a refusal. The managers' answers decide only which calls are made.
func (z *Zone) Apply(ctx context.Context, control api.ControlClient, only *guard.Review, done func(what string, warnings []string)) (failed []error) {
	a := &applier{zone: z, charter: z.charter, control: control, only: only, done: done}
	for _, step := range []func(context.Context) error{a.networks, a.values, a.services, a.removals} {
		if err := step(ctx); err != nil {
			return append(a.failed, err)
		}
	}
	return a.failed
}

type applier struct {
	zone    *Zone
	charter *guard.Charter
	control api.ControlClient
	only    *guard.Review
	done    func(string, []string)
	failed  []error
	// later has the removals that must wait for the update of the services.
	later []func()
}

// concerns reports whether an object is to be changed. The callback reports whether the given lines
// include that object.
func (a *applier) concerns(lists func(*api.CharterLines) bool) bool {
	return a.only == nil || lists(a.only.Entry.Add) || lists(a.only.Entry.Remove)
}

// note records the outcome of a call, and reports whether the call has succeeded.
func (a *applier) note(what string, reply *api.ChangeReply, err error) bool {
	if err != nil {
		a.failed = append(a.failed, err)
		return false
	}
	a.done(what, reply.GetWarnings())
	return true
}

// remove tries a removal at once, since the object may be in the way of a new one. If the object is
// in use, remove tries again after the update of the services.
func (a *applier) remove(what string, call func() (*api.ChangeReply, error)) {
	if reply, err := call(); err == nil {
		a.note("removed "+what, reply, nil)
		return
	}
	a.later = append(a.later, func() {
		switch reply, err := call(); {
		case isNotFound(err):
		case err != nil && warden.CodeOf(api.FromError(err)) == warden.CodeInUse:
			a.done("kept the record of "+what, []string{fmt.Sprintf("%v; run `wardenctl zone push %s` when the tasks have ended", api.FromError(err), a.zone.Name())})
		default:
			a.note("removed "+what, reply, err)
		}
	})
}

func (a *applier) removals(context.Context) error {
	for _, remove := range a.later {
		remove()
	}
	return nil
}

func (a *applier) networks(ctx context.Context) error {
	concerns := func(name string) bool {
		return a.concerns(func(l *api.CharterLines) bool {
			return slices.ContainsFunc(l.GetNetworks(), func(n *api.NetworkLine) bool { return n.Name == name })
		})
	}
	stored, err := a.control.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_NETWORK})
	if err != nil {
		return err
	}
	present := map[string]bool{}
	for _, o := range stored.GetObjects() {
		n := o.GetNetwork()
		if !slices.Contains(n.GetZones(), a.zone.Name()) || !concerns(n.Name) {
			continue
		}
		if line := a.charter.Network(n.Name); line != nil && line.Subnet == n.Subnet && line.Internal == n.Internal {
			present[n.Name] = true
			continue
		}
		a.remove("network "+n.Name, func() (*api.ChangeReply, error) {
			return a.control.RemoveNetwork(ctx, &api.ReferenceRequest{Reference: n.Id})
		})
	}
	for _, n := range a.charter.Networks() {
		if !present[n.Name] && concerns(n.Name) {
			reply, err := a.control.CreateNetwork(ctx, &api.CreateNetworkRequest{Name: n.Name, Labels: n.Labels, Zones: []string{a.zone.Name()},
				Internal: n.Internal, Subnet: n.Subnet, Attachable: n.Attachable, Options: n.Options})
			a.note("created network "+n.Name, reply, err)
		}
	}
	return nil
}

// services repeats the refused calls while others succeed, because one service may need a port or
// an alias that another service gives up.
func (a *applier) services(ctx context.Context) error {
	stored, err := servicesOf(ctx, a.control, a.zone.Name())
	if err != nil {
		return err
	}
	pending := slices.DeleteFunc(a.charter.Services(), func(name string) bool {
		return a.only != nil && newest(a.only.Before, name).Hash == newest(a.charter, name).Hash
	})
	for earlier := len(a.failed); ; a.failed = a.failed[:earlier] {
		var refused []string
		for _, name := range pending {
			if !a.service(ctx, newest(a.charter, name), stored[name]) {
				refused = append(refused, name)
			}
		}
		if len(refused) == len(pending) {
			return nil
		}
		pending = refused
	}
}

// newest returns the newest order of a service, or an empty order.
func newest(c *guard.Charter, service string) *guard.Order {
	return append(c.Orders(service), &guard.Order{})[0]
}

// service creates or updates the service of an order, and reports whether that has succeeded. A
// stored service keeps its replicas, unless the entry changes their number.
func (a *applier) service(ctx context.Context, o *guard.Order, stored *api.Service) bool {
	if o.Err != nil {
		return a.note("", nil, warden.Wrap(orderName(o.Line()), o.Err))
	}
	spec := api.Clone(o.Spec)
	if stored == nil {
		reply, err := a.control.CreateService(ctx, &api.CreateServiceRequest{Spec: spec, Recreated: a.only == nil})
		return a.note("created service "+o.Service, reply, err)
	}
	if matched, _ := a.charter.MatchService(stored.Spec); matched == o && a.only == nil {
		return true
	}
	if a.only == nil || newest(a.only.Before, o.Service).Spec.GetReplicas() == spec.Replicas {
		spec.Replicas = stored.Spec.Replicas
	}
	reply, err := a.control.UpdateService(ctx, &api.UpdateServiceRequest{Reference: stored.Id, Version: stored.Meta.GetVersion(), Spec: spec})
	return a.note("updated service "+o.Service, reply, err)
}

// servicesOf returns the managers' services of a zone, by name.
func servicesOf(ctx context.Context, control api.ControlClient, zone string) (map[string]*api.Service, error) {
	services := map[string]*api.Service{}
	return services, records.Browse(ctx, control, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Whole: true}, func(o *api.Object) {
		if s := o.GetService(); s.GetSpec().GetTask().GetZone() == zone {
			services[s.Spec.Name] = s
		}
	})
}
