package stack

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"warden/api"
	"warden/dockerspec"
	"warden/internal/clients/browse"
)

// Filter returns the filter that selects the services, tasks, secrets or configs of a stack.
func Filter(name string) *api.Filter {
	return &api.Filter{Key: "label", Values: []string{dockerspec.StackLabel + "=" + name}}
}

// Summary is the line of one stack in a list.
type Summary struct {
	Name     string
	Services int
	Zones    []string // of the services, sorted
}

// List returns the stacks that have services, sorted by name. With local, the manager answers from
// its own replica.
func List(ctx context.Context, c api.ControlClient, local bool) ([]*Summary, error) {
	inStack := []*api.Filter{{Key: "label", Values: []string{dockerspec.StackLabel}}}
	services, err := browse.Records(ctx, c, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Local: local, Filters: inStack})
	byName := map[string]*Summary{}
	for _, o := range services {
		spec := o.GetService().GetSpec()
		name := spec.GetLabels()[dockerspec.StackLabel]
		s := cmp.Or(byName[name], &Summary{Name: name})
		s.Services++
		s.Zones, byName[name] = withZone(s.Zones, spec.GetTask().GetZone()), s
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *Summary) int { return cmp.Compare(a.Name, b.Name) }), err
}

// withZone adds a zone to a sorted set.
func withZone(zones []string, zone string) []string {
	if i, found := slices.BinarySearch(zones, zone); !found {
		return slices.Insert(zones, i, zone)
	}
	return zones
}

// Services returns the whole records of a stack's services.
func Services(ctx context.Context, c api.ControlClient, name string) ([]*api.Service, error) {
	objects, err := browse.Records(ctx, c, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Whole: true, Filters: []*api.Filter{Filter(name)}})
	services := make([]*api.Service, len(objects))
	for i, o := range objects {
		services[i] = o.GetService()
	}
	return services, err
}

// key identifies an object by its name.
type key struct {
	kind api.Kind
	name string
}

// record is what all kinds of a stack's objects have in common.
type record struct {
	id     string
	labels map[string]string
	object *api.Object
}

// stack returns the name of the stack that the record belongs to, or "".
func (r record) stack() string { return r.labels[dockerspec.StackLabel] }

// file returns the secret or config.
func (r record) file() *api.Secret { return cmp.Or(r.object.GetSecret(), r.object.GetConfig()) }

// cluster is the part of the state that concerns one stack.
type cluster struct {
	index uint64 // of a state that is no newer than the records
	// records holds the stack's objects, and those with the names that were asked for. Only the
	// stack's own services are whole.
	records map[key]record
}

// read returns the objects of the stack, and all others that have one of the names.
func read(ctx context.Context, c api.ControlClient, stack string, names map[api.Kind][]string) (*cluster, error) {
	reply, err := c.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_CLUSTER})
	if err != nil {
		return nil, err
	}
	now := &cluster{index: reply.Index, records: map[key]record{}}
	kinds := []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG}
	var requests []*api.BrowseRequest
	for _, kind := range kinds {
		if len(names[kind]) > 0 {
			requests = append(requests, &api.BrowseRequest{Kind: kind, Filters: []*api.Filter{{Key: "name", Values: names[kind]}}})
		}
		requests = append(requests, &api.BrowseRequest{Kind: kind, Whole: kind == api.Kind_KIND_SERVICE, Filters: []*api.Filter{Filter(stack)}})
	}
	found := make([][]*api.Object, len(requests)+1)
	jobs := []func() error{func() error {
		reply, err := c.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_NETWORK})
		found[len(requests)] = reply.GetObjects()
		return err
	}}
	for i, r := range requests {
		jobs = append(jobs, func() (err error) {
			found[i], err = browse.Records(ctx, c, r)
			return err
		})
	}
	if err := cmp.Or(together(jobs)...); err != nil {
		return nil, err
	}
	for _, o := range slices.Concat(found...) { // A whole service replaces its short form.
		now.add(o)
	}
	return now, nil
}

// add stores a record under its name.
func (c *cluster) add(o *api.Object) {
	switch of := o.GetOf().(type) {
	case *api.Object_Service:
		c.records[key{api.Kind_KIND_SERVICE, of.Service.GetSpec().GetName()}] = record{of.Service.GetId(), of.Service.GetSpec().GetLabels(), o}
	case *api.Object_Network:
		c.records[key{api.Kind_KIND_NETWORK, of.Network.GetName()}] = record{of.Network.GetId(), of.Network.GetLabels(), o}
	case *api.Object_Secret:
		c.records[key{api.Kind_KIND_SECRET, of.Secret.GetName()}] = record{of.Secret.GetId(), of.Secret.GetLabels(), o}
	case *api.Object_Config:
		c.records[key{api.Kind_KIND_CONFIG, of.Config.GetName()}] = record{of.Config.GetId(), of.Config.GetLabels(), o}
	}
}

// owned returns the sorted names of the stack's objects of one kind.
func (c *cluster) owned(stack string, kind api.Kind) (names []string) {
	for k, r := range c.records {
		if k.kind == kind && r.stack() == stack {
			names = append(names, k.name)
		}
	}
	slices.Sort(names)
	return names
}
