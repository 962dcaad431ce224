package signer

import (
	"context"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
)

// Apply makes the ordinary calls after which the cluster has what the charter lists. The charter
// must have been pushed, which also removes the services without an order. If only is set, Apply
// touches only the objects of that entry. Apply calls done after each change, and continues after
// a refusal. The managers' answers decide only which calls are made.
func (z *Zone) Apply(ctx context.Context, control api.ControlClient, only *guard.Review, done func(what string, warnings []string)) (failed []error) {
	p, err := z.Plan(ctx, control, PlanOptions{Only: only})
	if err != nil {
		return []error{err}
	}
	return p.Apply(ctx, done)
}

// PlanOptions holds the arguments of Zone.Plan.
type PlanOptions struct {
	// Only limits the plan to the objects of one entry. If nil, the plan covers the whole charter.
	Only *guard.Review
	// Held is true if the managers say that the cluster is held after a restore.
	Held bool
	// Scale has the numbers of replicas that the user has chosen, by service.
	Scale map[string]uint64
}

// Plan lists the calls after which the cluster has what the charter lists. Its texts may have
// control characters.
type Plan struct {
	// Changes has one line for each change, such as "create network back".
	Changes []string
	// Warnings says what the plan leaves out or cannot know, and what the user can do about it.
	Warnings []string

	PlanOptions
	zone    *Zone
	charter *guard.Charter
	control api.ControlClient
	// has is the number of the folder's entries that the managers have.
	has uint64
	// replaced has the IDs of the networks, secrets and configs whose names the charter has given
	// to other objects.
	replaced map[string]bool
	// rotated has the IDs of the secrets and configs that get a new version.
	rotated map[string]bool

	// The calls, in three rounds. first stops the services that are in the way. later has the
	// removals that must wait for the update of the services.
	first, steps, later []func(context.Context)
	done                func(string, []string)
	failed              []error
}

// Plan reads the cluster, and changes nothing. The charter need not have been pushed yet. Errors:
// CodeUsage for a service in Scale that cannot be scaled, and those of the calls.
func (z *Zone) Plan(ctx context.Context, control api.ControlClient, opts PlanOptions) (*Plan, error) {
	p := &Plan{PlanOptions: opts, zone: z, charter: z.charter, control: control, replaced: map[string]bool{}, rotated: map[string]bool{}}
	for _, part := range []func(context.Context) error{p.entries, p.networks, p.values, p.services} {
		if err := part(ctx); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Apply makes the calls of the plan, once the charter has been pushed. It calls done after each
// change, and continues after a refusal. Call it only once.
func (p *Plan) Apply(ctx context.Context, done func(what string, warnings []string)) (failed []error) {
	p.done = done
	for _, round := range []*[]func(context.Context){&p.first, &p.steps, &p.later} {
		for _, step := range *round {
			step(ctx)
		}
	}
	return p.failed
}

// show adds a line to Changes.
func (p *Plan) show(format string, args ...any) {
	p.Changes = append(p.Changes, fmt.Sprintf(format, args...))
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// concerns reports whether an object is to be changed. The callback reports whether the given lines
// include that object.
func (p *Plan) concerns(lists func(*api.CharterLines) bool) bool {
	return p.Only == nil || lists(p.Only.Entry.Add) || lists(p.Only.Entry.Remove)
}

// note records the outcome of a call, and reports whether the call has succeeded.
func (p *Plan) note(what string, reply *api.ChangeReply, err error) bool {
	if err != nil {
		p.failed = append(p.failed, err)
		return false
	}
	p.done(what, reply.GetWarnings())
	return true
}

// remove plans a removal. Apply tries it early, since the object may be in the way of a new one. If
// the object is in use, Apply tries again after the update of the services.
func (p *Plan) remove(what string, call removeCall, reference string) {
	p.show("remove %s", what)
	request := &api.ReferenceRequest{Reference: reference}
	again := func(ctx context.Context) {
		switch reply, err := call(ctx, request); {
		case isNotFound(err):
		case err != nil && warden.CodeOf(api.FromError(err)) == warden.CodeInUse:
			warning := fmt.Sprintf("%v; run `wardenctl zone push %s` when the tasks have ended", api.FromError(err), p.zone.Name())
			p.done("kept the record of "+what, []string{warning})
		default:
			p.note("removed "+what, reply, err)
		}
	}
	p.steps = append(p.steps, func(ctx context.Context) {
		if reply, err := call(ctx, request); err == nil {
			p.note("removed "+what, reply, nil)
		} else {
			p.later = append(p.later, again)
		}
	})
}

// entries says what Zone.Push will upload.
func (p *Plan) entries(ctx context.Context) error {
	if p.Only != nil {
		return nil
	}
	length := p.charter.Length()
	reply, err := p.control.ReadCharter(ctx, &api.ReadCharterRequest{Zone: p.zone.Name(), After: length})
	if err != nil && !isNotFound(err) {
		return err
	}
	switch theirs := reply.GetProgress(); {
	case p.charter.PinAt(theirs.GetLength()) != guard.HashOf(theirs.GetPin()):
		p.show("replace the managers' chain, which ends with entry %d, by the folder's chain, which ends with entry %d", theirs.GetLength(), length)
	case theirs.GetLength()+1 == length:
		p.has = theirs.GetLength()
		p.show("upload entry %d", length)
	case theirs.GetLength() < length:
		p.has = theirs.GetLength()
		p.show("upload the entries from %d to %d", p.has+1, length)
	default:
		p.has = length
	}
	return nil
}

func (p *Plan) networks(ctx context.Context) error {
	concerns := func(name string) bool {
		return p.concerns(func(l *api.CharterLines) bool {
			return slices.ContainsFunc(l.GetNetworks(), func(n *api.NetworkLine) bool { return n.Name == name })
		})
	}
	stored, err := p.control.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_NETWORK})
	if err != nil {
		return err
	}
	present := map[string]bool{}
	for _, o := range stored.GetObjects() {
		switch n := o.GetNetwork(); {
		case !slices.Contains(n.GetZones(), p.zone.Name()) || !concerns(n.Name):
		case p.charter.ListsNetwork(n):
			present[n.Name] = true
		default:
			what := "network " + n.Name
			if p.charter.Network(n.Name) != nil {
				p.replaced[n.Id], what = true, "the earlier "+what
			}
			p.remove(what, p.control.RemoveNetwork, n.Id)
		}
	}
	for _, n := range p.charter.Networks() {
		if present[n.Name] || !concerns(n.Name) {
			continue
		}
		p.show("create network %s", n.Name)
		p.steps = append(p.steps, func(ctx context.Context) {
			reply, err := p.control.CreateNetwork(ctx, &api.CreateNetworkRequest{Name: n.Name, Labels: n.Labels, Zones: []string{p.zone.Name()},
				Internal: n.Internal, Subnet: n.Subnet, Attachable: n.Attachable, Options: n.Options})
			p.note("created network "+n.Name, reply, err)
		})
	}
	return nil
}
