package deploy

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/internal/records"
)

// use is what the managers say about one service.
type use struct {
	name     string
	spec     *api.ServiceSpec
	previous *api.ServiceSpec // the target of a rollback, with its versions pinned; may be nil
	tasks    []*api.TaskSpec  // of the tasks that have not ended
	// These tasks wait for new versions in place, and may still have any earlier version.
	refreshing []*api.TaskSpec
}

func (u *use) runs(r removal) bool {
	return r.neededBy(u.spec.GetTask()) || slices.ContainsFunc(u.tasks, r.neededBy) || slices.ContainsFunc(u.refreshing, removal{object: r.object}.neededBy)
}

// Previous returns the spec to which the managers would roll a service back, with the versions that
// its tasks had. It returns nil if there is no such spec.
func Previous(s *api.Service) *api.ServiceSpec { return records.Previous(s) }

// Finish asks the managers what runs. It refuses a removal that would stop the tasks of another
// service. It also removes the outdated lines of each changed object, so that the object never
// reaches its limit of lines. A line stays if it was the newest, runs, is the target of a rollback,
// or is pinned. With a false answer, managers can only stop tasks or keep a line listed. They can
// already stop tasks and withhold removals.
func (e *Edit) Finish(ctx context.Context, c api.ControlClient) error {
	orders, versions := e.outdated()
	concerned := slices.DeleteFunc(slices.Clone(e.removed), func(r removal) bool { return r.kind == api.Kind_KIND_SERVICE })
	if len(orders)+len(versions)+len(concerned) == 0 {
		return nil
	}
	for o := range e.values {
		concerned = append(concerned, removal{object: o})
	}
	uses, err := e.readUses(ctx, c, concerned)
	if err != nil {
		return err
	}
	for _, u := range uses {
		if i := slices.IndexFunc(e.removed, u.runs); i >= 0 {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "removing "+e.removed[i].String(), "tasks of service %s still use it", u.name),
				"try again when an update has replaced those tasks: see `wardenctl service ps "+u.name+"`")
		}
		needed := e.ordersOf(u)
		orders = slices.DeleteFunc(orders, func(o *guard.Order) bool { return needed[o] })
		versions = slices.DeleteFunc(versions, func(v *api.ValueLine) bool {
			return u.runs(versionOf(v)) || versionOf(v).neededBy(u.previous.GetTask())
		})
	}
	for _, o := range orders {
		e.draft.RemoveOrder(o)
	}
	for _, v := range versions {
		e.draft.RemoveValue(v)
	}
	return nil
}

func versionOf(v *api.ValueLine) removal { return removal{valueObject(v.Config, v.Name), v.Version} }

// outdated returns the lines of the changed objects that the charter gives no reason to keep.
func (e *Edit) outdated() (orders []*guard.Order, versions []*api.ValueLine) {
	var specs []*api.TaskSpec
	for _, o := range e.orders {
		specs = append(specs, o.Spec.Task)
	}
	for _, service := range e.charter.Services() {
		for i, o := range e.charter.Orders(service) {
			specs = append(specs, o.Spec.GetTask())
			if i > 0 && e.orders[service] != nil {
				orders = append(orders, o)
			}
		}
	}
	if slices.ContainsFunc(e.charter.Services(), func(name string) bool { return e.charter.Orders(name)[0].Spec == nil }) {
		return orders, nil // The missing spec may pin any version.
	}
	return orders, slices.DeleteFunc(e.charter.Values(), func(v *api.ValueLine) bool {
		return e.values[versionOf(v).object] == nil || v == e.charter.Value(v.Config, v.Name, 0) || slices.ContainsFunc(specs, versionOf(v).neededBy)
	})
}

// ordersOf returns the orders that a service and its tasks need.
func (e *Edit) ordersOf(u *use) map[*guard.Order]bool {
	needed := map[*guard.Order]bool{}
	for _, spec := range []*api.ServiceSpec{u.spec, u.previous} {
		if o, err := e.charter.MatchService(spec); err == nil {
			needed[o] = true
		}
	}
	for _, t := range u.tasks {
		if _, covering, err := e.charter.Match(u.name, t); err == nil {
			needed[covering[0]] = true
		}
	}
	return needed
}

// readUses reads the services that change, and those with an order that names a concerned object.
func (e *Edit) readUses(ctx context.Context, c api.ControlClient, concerned []removal) (uses []*use, err error) {
	namesConcerned := func(o *guard.Order) bool {
		return slices.ContainsFunc(concerned, func(r removal) bool { return removal{object: r.object}.neededBy(o.Spec.GetTask()) })
	}
	var names []string
	for _, name := range e.charter.Services() {
		if e.removes(name) {
			continue
		}
		changes := e.orders[name] != nil
		if changes || slices.ContainsFunc(e.charter.Orders(name), namesConcerned) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	byID, tasks := map[string]*use{}, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Whole: true}
	err = records.Browse(ctx, c, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Whole: true, Filters: []*api.Filter{{Key: "name", Values: names}}}, func(o *api.Object) {
		s := o.GetService()
		if !slices.Contains(names, s.GetSpec().GetName()) { // The filter also matches prefixes.
			return
		}
		u := &use{name: s.Spec.Name, spec: s.Spec, previous: Previous(s)}
		uses, byID[s.Id], tasks.Services = append(uses, u), u, append(tasks.Services, s.Id)
	})
	if err != nil || len(uses) == 0 {
		return nil, err
	}
	return uses, records.Browse(ctx, c, tasks, func(o *api.Object) {
		t := o.GetTask()
		if u := byID[t.GetServiceId()]; u != nil && !t.GetStatus().GetState().Ended() {
			u.tasks = append(u.tasks, t.GetSpec())
			if t.Refreshing() {
				u.refreshing = append(u.refreshing, t.GetSpec())
			}
		}
	})
}
