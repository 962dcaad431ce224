package zoneview

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// id returns a valid ID that begins with text.
func id(text string) string { return text + strings.Repeat("0", warden.IDLength-len(text)) }

func service(short, name string, replicas uint64) *api.Line {
	return &api.Line{Object: &api.Object{Of: &api.Object_Service{Service: &api.Service{Id: id(short),
		Spec: &api.ServiceSpec{Name: name, Replicas: replicas, Task: &api.TaskSpec{Zone: "z"}}}}}}
}

func task(short, service, node string, spec *api.TaskSpec) *api.Line {
	return &api.Line{Object: &api.Object{Of: &api.Object_Task{Task: &api.Task{Id: id(short), ServiceId: id(service), NodeId: id(node), Spec: spec}}}}
}

func node(short, hostname string, liveness api.Liveness) *api.Line {
	return &api.Line{Object: &api.Object{Of: &api.Object_Node{Node: &api.Node{Id: id(short), Hostname: hostname, Zone: "z"}}}, Node: &api.NodeState{Liveness: liveness}}
}

func whole(lines ...*api.Line) *api.ViewSet {
	return &api.ViewSet{Zone: "z", Begins: true, Completes: true, Put: lines}
}

func apply(t *testing.T, c *Copy, sets ...*api.ViewSet) {
	t.Helper()
	for _, set := range sets {
		set.Zone = "z"
		if err := c.Apply(set, "z"); err != nil {
			t.Fatalf("Apply() = %v", err)
		}
	}
}

// browse returns the beginnings of the IDs in a list, or the error's code.
func browse(ctx context.Context, c *Copy, r *api.BrowseRequest) string {
	var ids []string
	for line, err := range c.Browse(ctx, r) {
		if err != nil {
			return string(warden.CodeOf(err))
		}
		ids = append(ids, strings.TrimRight(KeyOf(line).ID, "0"))
	}
	return strings.Join(ids, " ")
}

var services = &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE}

// Browse selects objects by name, ID prefix, service or node. Each key of the table lists the
// expected IDs in order.
func TestBrowse(t *testing.T) {
	var c Copy
	spec := &api.TaskSpec{Zone: "z"}
	apply(t, &c, whole(service("ab", "web", 1), service("ac", "db", 1), service("b", "ab", 1), node("n", "Host", 0),
		task("t1", "ab", "n", spec), task("t2", "ab", "m", spec), task("t3", "ac", "n", spec)))
	const s, k = api.Kind_KIND_SERVICE, api.Kind_KIND_TASK
	for want, r := range map[string]*api.BrowseRequest{
		"b ac ab":  {Kind: s},
		"ab":       {Kind: s, Reference: id("ab")},
		"b":        {Kind: s, Reference: "ab"}, // A name goes before the beginning of an ID.
		"ac ab":    {Kind: s, Reference: "a"},
		"ac":       {Kind: s, Services: []string{id("ac"), id("none")}},
		"":         {Kind: s, Reference: "WEB"},
		"n":        {Kind: api.Kind_KIND_NODE, Reference: "host"},
		"t1 t2 t3": {Kind: k},
		"t1 t2":    {Kind: k, Services: []string{id("ab"), id("ab")}},
		"t1 t3":    {Kind: k, Nodes: []string{id("n")}},
		"t2":       {Kind: k, Services: []string{id("ab")}, Nodes: []string{id("m")}},
	} {
		if got := browse(t.Context(), &c, r); got != want {
			t.Errorf("Browse(%v) = %q, want %q", r, got, want)
		}
	}
}

// A reader gets a whole view or an error, and never the part of a view that has arrived so far.
func TestNoPartialView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Copy
		apply(t, &c, &api.ViewSet{Begins: true, Put: []*api.Line{service("a", "a", 1)}})
		if got := browse(t.Context(), &c, services); got != string(warden.CodeUnavailable) {
			t.Errorf("Browse() during the first copy = %q, want unavailable", got)
		}
		time.AfterFunc(firstViewWait/2, func() { apply(t, &c, &api.ViewSet{Completes: true, Put: []*api.Line{service("b", "b", 1)}}) })
		if got := browse(t.Context(), &c, services); got != "a b" {
			t.Errorf("Browse() just before the first copy is complete = %q, want a b", got)
		}
		apply(t, &c, &api.ViewSet{Begins: true, Put: []*api.Line{service("c", "c", 1)}})
		if got := browse(t.Context(), &c, services); got != "a b" {
			t.Errorf("Browse() during the second copy = %q, want a b", got)
		}
		c.Clear(warden.Errorf(warden.CodeDenied, "", "off"))
		if got := browse(t.Context(), &c, services); got != string(warden.CodeDenied) {
			t.Errorf("Browse() after Clear = %q, want denied", got)
		}
	})
}

func TestBadSetsChangeNothing(t *testing.T) {
	var c Copy
	if err := c.Apply(&api.ViewSet{Zone: "z"}, "z"); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Apply(a change without a view) = %v, want invalid", err)
	}
	apply(t, &c, whole(service("a", "a", 1)))
	good := service("b", "b", 1)
	for name, set := range map[string]*api.ViewSet{
		"another zone":           {Zone: "other", Put: []*api.Line{good}},
		"a task of another zone": whole(good, task("t", "b", "n", &api.TaskSpec{Zone: "other"})),
		"a task without a spec":  whole(good, task("t", "b", "n", nil)),
		"a secret":               whole(good, &api.Line{Object: &api.Object{Of: &api.Object_Secret{Secret: &api.Secret{Id: id("s")}}}}),
		"an empty line":          whole(good, nil),
		"an end without a start": {Zone: "z", Completes: true, Put: []*api.Line{good}},
	} {
		if err := c.Apply(set, "z"); err == nil || browse(t.Context(), &c, services) != "a" {
			t.Errorf("Apply(%s) = %v, and the services are %q", name, err, browse(t.Context(), &c, services))
		}
	}
}

func TestSetsAreBoundedAndShareSpecs(t *testing.T) {
	const tasks = 10_000
	spec := &api.TaskSpec{Zone: "z", Labels: map[string]string{"long": strings.Repeat("x", 20_000)}}
	lines := make([]*api.Line, tasks)
	for i := range lines {
		lines[i] = task(fmt.Sprintf("t%dx", i), "s", "n", spec)
	}
	var from, to Copy
	apply(t, &from, whole(lines...))
	total := 0
	for _, set := range from.Sets("z") {
		if total += proto.Size(set); proto.Size(set) > SetBytes*5/4 {
			t.Errorf("a set has %d bytes", proto.Size(set))
		}
		apply(t, &to, set)
	}
	n := 0
	for line := range to.Browse(t.Context(), &api.BrowseRequest{Kind: api.Kind_KIND_TASK}) {
		if line.GetObject().GetTask().GetSpec() == spec {
			n++
		}
	}
	if n != tasks || total > 200*tasks {
		t.Errorf("%d tasks with their spec arrived in %d bytes, want %d in at most 200 bytes each", n, total, tasks)
	}
}

// events returns a function that yields the next event of a stream as a text.
func events(t *testing.T, c *Copy, r *api.EventsRequest) func() string {
	next, stop := iter.Pull2(c.Events(t.Context(), r))
	t.Cleanup(stop)
	return func() string {
		e, err, ok := next()
		switch {
		case !ok:
			return "end"
		case err != nil:
			return err.Error()
		}
		text := strings.TrimSpace(e.Action + " " + e.Name)
		for _, c := range e.Changes {
			text += fmt.Sprintf(" %s:%s>%s", c.Name, c.Before, c.After)
		}
		return text
	}
}

func wantEvents(t *testing.T, next func() string, all ...string) {
	t.Helper()
	for _, want := range all {
		if got := next(); got != want {
			t.Fatalf("the next event is %q, want %q", got, want)
		}
	}
}

// Changes of services and nodes give events, but tasks and rollout progress do not. Streams honour
// their kinds and times, and end with the cause when the copy is cleared.
func TestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Copy
		apply(t, &c, whole(service("a", "a", 1), node("n", "n", api.Liveness_LIVENESS_READY)))
		all := events(t, &c, &api.EventsRequest{Detailed: true})
		nodes := events(t, &c, &api.EventsRequest{Detailed: true, Kinds: []api.Kind{api.Kind_KIND_NODE}, UntilNs: time.Now().Add(time.Hour).UnixNano()})
		wantEvents(t, all, "start")
		wantEvents(t, nodes, "start")

		progress := service("a", "a", 1)
		progress.Rollout = &api.Rollout{Running: 1}
		apply(t, &c, &api.ViewSet{Put: []*api.Line{progress, task("t", "a", "n", &api.TaskSpec{Zone: "z"}), service("b", "b", 1)}})
		time.Sleep(time.Second)
		since := time.Now().UnixNano()
		apply(t, &c, &api.ViewSet{Put: []*api.Line{service("a", "a", 3), node("n", "n", api.Liveness_LIVENESS_DOWN)}})
		// A full copy from the next manager gives only the events of its differences.
		apply(t, &c, whole(service("a", "a", 3), node("n", "n", api.Liveness_LIVENESS_DOWN)))
		later := []string{"update a replicas:1>3", "update n state:ready>down", "remove b"}
		wantEvents(t, all, append([]string{"create b"}, later...)...)
		wantEvents(t, events(t, &c, &api.EventsRequest{SinceNs: since, UntilNs: since}), append(later, "end")...)
		wantEvents(t, nodes, later[1], "end")

		time.AfterFunc(time.Second, func() { c.Clear(errors.New("off")) })
		wantEvents(t, all, "off", "end")
	})
}

func TestSlowReaderOfEvents(t *testing.T) {
	var c Copy
	apply(t, &c, whole())
	barely, lost := events(t, &c, &api.EventsRequest{Detailed: true}), events(t, &c, &api.EventsRequest{Detailed: true})
	wantEvents(t, barely, "start")
	wantEvents(t, lost, "start")
	for i := range uint64(eventsMax) {
		apply(t, &c, &api.ViewSet{Put: []*api.Line{service("a", "a", i)}})
	}
	wantEvents(t, barely, "create a")
	apply(t, &c, &api.ViewSet{Put: []*api.Line{service("b", "b", 1)}})
	wantEvents(t, lost, "resync", "end")
}
