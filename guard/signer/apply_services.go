package signer

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/internal/records"
)

// serviceStep is what a plan does to one service.
type serviceStep struct {
	order *guard.Order
	// stored is nil if the service is to be created.
	stored *api.Service
	// updates is true if the stored service gets the order.
	updates  bool
	replicas uint64
}

func (p *Plan) services(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(p.Scale)) {
		if o := newest(p.charter, name); o.Spec == nil || o.Spec.Mode.Global() {
			return warden.Errorf(warden.CodeUsage, "scaling service "+warden.Clip(name),
				"the charter lists no replicated service or job with this name")
		}
	}
	stored, err := servicesOf(ctx, p.control, p.zone.Name())
	if err != nil {
		return err
	}
	if p.Only != nil {
		p.deploy(p.entrySteps(stored))
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if len(p.charter.Orders(name)) == 0 {
			p.show("remove service %s", name) // The managers do that when they store the entry.
		}
	}
	past, err := p.readPast(ctx)
	if err != nil {
		return err
	}
	var steps []serviceStep
	for _, name := range p.charter.Services() {
		step, err := p.service(ctx, past, name, stored[name])
		if err != nil {
			return err
		}
		steps = append(steps, step)
	}
	past.warnOfStopped(p, steps)
	past.warnOfGaps(p, steps)
	p.warnOfOrder(steps)
	p.deploy(steps)
	return nil
}

// warnOfOrder warns that a push does not wait for the implied jobs of the stacks that it updates.
// It cannot wait, because the charter does not record which services depend on a job.
func (p *Plan) warnOfOrder(steps []serviceStep) {
	stackOf := func(s serviceStep) string { return s.order.Spec.GetLabels()[api.StackLabel] }
	changes := map[string]bool{} // by stack
	for _, s := range steps {
		if s.updates && !s.order.Spec.IsImpliedJob() {
			changes[stackOf(s)] = true
		}
	}
	for _, s := range steps {
		if s.order.Spec.IsImpliedJob() && changes[stackOf(s)] {
			p.warn("the push updates stack %s at once, even if job %s has not completed. "+
				"To keep the order of depends_on, first repeat its `wardenctl stack deploy`", stackOf(s), s.order.Service)
		}
	}
}

// entrySteps returns the steps for the services whose newest order the entry changes. A stored
// service keeps its replicas, unless the entry changes their number.
func (p *Plan) entrySteps(stored map[string]*api.Service) (steps []serviceStep) {
	for _, name := range p.charter.Services() {
		was, o := newest(p.Only.Before, name), newest(p.charter, name)
		if was.Hash == o.Hash {
			continue
		}
		step := serviceStep{order: o, stored: stored[name], updates: true, replicas: o.Spec.GetReplicas()}
		if step.stored != nil && was.Spec.GetReplicas() == step.replicas {
			step.replicas = step.stored.Spec.Replicas
		}
		steps = append(steps, step)
	}
	return steps
}

// service plans one listed service. stored is the managers' record, or nil.
func (p *Plan) service(ctx context.Context, past *past, name string, stored *api.Service) (serviceStep, error) {
	var has *guard.Order
	if stored != nil {
		has, _ = p.charter.MatchService(stored.Spec)
	}
	o, err := past.order(ctx, p, stored, has, name)
	if err != nil {
		return serviceStep{}, err
	}
	step := serviceStep{order: o, stored: stored, updates: stored != nil && has != o, replicas: o.Spec.GetReplicas()}
	if o.Err != nil {
		p.warn("%s is unusable: %v", orderName(o.Line()), o.Err)
		return step, nil
	}
	if stored != nil && stored.Spec.Mode.Word() == o.Spec.Mode.Word() {
		step.replicas = stored.Spec.Replicas
	}
	if stored != nil && p.inTheWay(stored, o) {
		p.show("remove the earlier service %s, which stops its tasks", name)
		request := &api.ReferenceRequest{Reference: stored.Id}
		p.first = append(p.first, func(ctx context.Context) {
			reply, err := p.control.RemoveService(ctx, request)
			p.note("removed the earlier service "+name, reply, err)
		})
		step.stored, stored = nil, nil
	}
	starts := p.startsTasks(step)
	if n, chosen := p.Scale[name]; chosen {
		step.replicas = n
	} else if starts && step.replicas > 0 && past.wasIdle(p, o, stored == nil, step.replicas) {
		step.replicas = 0
	}
	if starts {
		past.warnOfGlobalJob(p, o)
	}
	p.showService(step, starts)
	if stored != nil && step.replicas < stored.Spec.Replicas {
		// Scale down first, or the new version of a secret would start tasks that are not wanted.
		p.first = append(p.first, func(ctx context.Context) { p.scale(ctx, step) })
	}
	return step, nil
}

// startsTasks reports whether the service's tasks, if it has any, will be new ones after the step.
func (p *Plan) startsTasks(step serviceStep) bool {
	if step.stored == nil {
		return true
	}
	changesTasks := step.updates && !guard.Covers(step.order.Spec.Task, step.stored.Spec.Task)
	return changesTasks || p.follows(step.stored)
}

// inTheWay reports whether the stored service must be created anew. No update changes a mode, and a
// network, secret or config can be replaced only while no service uses it.
func (p *Plan) inTheWay(s *api.Service, o *guard.Order) bool {
	t := s.Spec.Task
	return s.Spec.Mode.Word() != o.Spec.Mode.Word() ||
		slices.ContainsFunc(t.Files(), func(r *api.SecretReference) bool { return p.replaced[r.SecretId] }) ||
		slices.ContainsFunc(t.NetworkIDs(), func(id string) bool { return p.replaced[id] })
}

// follows reports whether a new version of a secret or config replaces the service's tasks.
func (p *Plan) follows(s *api.Service) bool {
	return slices.ContainsFunc(s.Spec.Task.Files(), func(r *api.SecretReference) bool {
		return p.rotated[r.SecretId] && r.Version == 0 && !r.InPlace()
	})
}

// showService describes a step. starts is true if the service's tasks, if any, will be new ones.
func (p *Plan) showService(s serviceStep, starts bool) {
	o, effect := s.order, ""
	tasks := fmt.Sprintf("%d tasks", s.replicas)
	if o.Spec.Mode.Global() {
		tasks = "a task on each node"
	} else if s.replicas == 1 {
		tasks = "1 task"
	}
	switch {
	case !starts:
	case s.replicas == 0 && !o.Spec.Mode.Global():
		effect = ": starts no task"
	case o.Spec.Mode.Job():
		effect = ": runs the job, with " + tasks
	case s.stored == nil:
		effect = ": starts " + tasks
	default:
		effect = ": replaces " + tasks
	}
	order := fmt.Sprintf("order %s (image %s)", o.Hash.Short(), o.Spec.Task.Image)
	if s.stored != nil && s.replicas != s.stored.Spec.Replicas {
		p.show("scale service %s from %d to %d", o.Service, s.stored.Spec.Replicas, s.replicas)
	}
	switch {
	case s.stored == nil:
		p.show("create service %s from %s%s", o.Service, order, effect)
	case s.updates:
		p.show("update service %s to %s%s", o.Service, order, effect)
	case starts:
		p.show("give service %s the new versions of its secrets and configs%s", o.Service, effect)
	}
}

// deploy plans the calls for the steps. Apply repeats the refused calls while others succeed,
// because one service may need a port or an alias that another service gives up.
func (p *Plan) deploy(pending []serviceStep) {
	p.steps = append(p.steps, func(ctx context.Context) {
		now, err := servicesOf(ctx, p.control, p.zone.Name())
		if err != nil {
			p.failed = append(p.failed, err)
			return
		}
		for earlier := len(p.failed); ; p.failed = p.failed[:earlier] {
			var refused []serviceStep
			for _, step := range pending {
				if !p.take(ctx, step, now[step.order.Service]) {
					refused = append(refused, step)
				}
			}
			if len(refused) == len(pending) {
				return
			}
			pending = refused
		}
	})
}

// take makes the call of one step, and reports whether it has succeeded. now is the record after
// the plan's other calls.
func (p *Plan) take(ctx context.Context, s serviceStep, now *api.Service) bool {
	o := s.order
	if o.Err != nil {
		return p.note("", nil, warden.Wrap(orderName(o.Line()), o.Err))
	}
	spec := api.Clone(o.Spec)
	spec.Replicas = s.replicas
	if s.stored == nil {
		reply, err := p.control.CreateService(ctx, &api.CreateServiceRequest{Spec: spec, Recreated: p.Only == nil})
		return p.note("created service "+o.Service, reply, err)
	}
	if s.replicas == s.stored.Spec.Replicas { // Somebody may have scaled the service since.
		spec.Replicas = now.GetSpec().GetReplicas()
	}
	if s.updates {
		reply, err := p.control.UpdateService(ctx, &api.UpdateServiceRequest{Reference: s.stored.Id, Version: now.GetMeta().GetVersion(), Spec: spec})
		return p.note("updated service "+o.Service, reply, err)
	}
	return s.replicas <= s.stored.Spec.Replicas || p.scale(ctx, s)
}

func (p *Plan) scale(ctx context.Context, s serviceStep) bool {
	reply, err := p.control.ScaleService(ctx, &api.ScaleServiceRequest{Reference: s.stored.Id, Replicas: s.replicas})
	return p.note(fmt.Sprintf("scaled service %s to %d", s.order.Service, s.replicas), reply, err)
}

// newest returns the newest order of a service, or an empty order.
func newest(c *guard.Charter, service string) *guard.Order {
	return append(c.Orders(service), &guard.Order{})[0]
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
