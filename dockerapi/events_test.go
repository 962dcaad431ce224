package dockerapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net"
	"net/url"
	"strconv"
	"testing"
	"time"

	"github.com/moby/moby/api/types/events"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// watchEvents opens a stream, and returns a function that checks its next event.
func watchEvents(c *client, query string) (expect func(want string)) {
	c.t.Helper()
	response := c.open("GET /events?"+query, nil)
	if response.StatusCode != 200 {
		body, _ := io.ReadAll(response.Body)
		c.t.Fatalf("events(%s) = %d %s", query, response.StatusCode, body)
	}
	stream := json.NewDecoder(response.Body)
	return func(want string) {
		c.t.Helper()
		var m events.Message
		err := stream.Decode(&m)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %s %v", m.Type, m.Action, m.Actor.Attributes)
		}
		if got != want {
			c.t.Fatalf("the next event of %q = %s, want %s", query, got, want)
		}
	}
}

// Changes of services, networks and nodes give Docker's events, with old and new values. Filters
// and the caller's zones narrow the stream, and since and until replay the past.
func TestEventStream(t *testing.T) {
	w := newWorld(t, workerIn("default", "w1"), operatorRecord("carol", "viewer:pci"))
	all, carol := watchEvents(w.client, `filters={"scope":["swarm"]}`), watchEvents(w.operator("carol"), "")
	networks := watchEvents(w.reader("task"), "filters="+url.QueryEscape(`{"type":{"network":true},"event":{"create":true}}`))
	var past []string
	step := func(want string, op *api.Operation) {
		t.Helper()
		storetest.Propose(t, w.store, op)
		all(want)
		past = append(past, want)
	}
	web := storetest.Service("web", "default")
	current := func() *api.Service { return api.Clone(w.store.View().Service(web.Id)) }
	step("service create map[name:web]", store.Put(web, 0))

	// Neither a task nor the end of the service's creation is an event of this scope.
	storetest.Propose(t, w.store, store.Put(storetest.Task(current(), 1), 0))
	storetest.Propose(t, w.store, storetest.Advance(current(), api.UpdateState_UPDATE_COMPLETED))
	step("network create map[name:back]", store.Put(storetest.Network("back", "pci"), 0))

	scaled := current()
	scaled.Spec.Replicas = 3
	step("service update map[name:web replicas.new:3 replicas.old:1]", store.Put(scaled, scaled.Meta.Version))
	node := api.Clone(w.store.View().Node(ask[struct{ ID string }](w.client, "GET /nodes/w1", nil).ID))
	node.Availability = api.Availability_AVAILABILITY_DRAIN
	step("node update map[availability.new:drain availability.old:active name:w1]", store.Put(node, node.Meta.Version))
	carol("network create map[name:back]")
	networks("network create map[name:back]")

	replay := watchEvents(w.client, "since=0&until="+strconv.FormatInt(time.Now().Unix()+1, 10))
	for _, want := range append(past, "EOF") {
		replay(want)
	}

	updated := current()
	image := updated.Spec.Task.Image
	updated.Spec.Task.Image = "127.0.0.1:5999/app:2"
	step("service update map[image.new:127.0.0.1:5999/app:2 image.old:"+image+" name:web updatestate.new:updating]", store.Put(updated, updated.Meta.Version))
	step("service update map[name:web updatestate.new:completed updatestate.old:updating]", storetest.Advance(current(), api.UpdateState_UPDATE_COMPLETED))
	step("service remove map[name:web]", store.Delete(current()))
}

func TestEventsOfNodeStates(t *testing.T) {
	web, vault := workerIn("default", "a-web"), workerIn("pci", "vault")
	w := newWorld(t, web, vault, operatorRecord("carol", "viewer:pci"))
	local, carol := watchEvents(w.client, `filters={"node":["a-"]}`), watchEvents(w.operator("carol"), "")
	w.cluster.states.Store(web.Id, &api.NodeState{NodeId: web.Id, Liveness: api.Liveness_LIVENESS_DOWN})
	local("node update map[name:a-web state.new:down state.old:ready]")
	w.cluster.states.Store(vault.Id, &api.NodeState{NodeId: vault.Id, Liveness: api.Liveness_LIVENESS_DOWN})
	carol("node update map[name:vault state.new:down state.old:ready]")
}

// gapSource is a source that has lost events.
type gapSource struct{ Source }

func (gapSource) Events(context.Context, *api.EventsRequest) iter.Seq2[*api.Event, error] {
	return func(yield func(*api.Event, error) bool) {
		_ = yield(&api.Event{Action: api.EventStart}, nil) && yield(&api.Event{Action: api.EventResync}, nil) && yield(&api.Event{Action: "create"}, nil)
	}
}

func TestLostEventsBreakTheStream(t *testing.T) {
	watchEvents(newWorld(t).as(&Caller{Source: gapSource{}}), "")("unexpected EOF")
}

func TestCutStreamBreaksOff(t *testing.T) {
	w := newWorld(t)
	cut, end := context.WithCancel(t.Context())
	server := NewServer(Config{Logger: w.config.Logger, Accept: func(context.Context, net.Conn) (context.Context, *Caller, error) {
		return cut, OperatorCaller("uid:0", w.conn), nil
	}})
	expect := watchEvents((&world{t: t, server: server, callers: map[string]*Caller{}}).as(nil), "")
	end()
	expect("unexpected EOF")
}

// An event must match every filter key, and every label. Names and IDs match by prefix, but actions
// do not.
func TestEventFilters(t *testing.T) {
	m := swarmMessage(&api.Event{Kind: api.Kind_KIND_SERVICE, Id: "abc123", Name: "web", Action: "update",
		Changes: []*api.EventChange{{Name: "replicas", Before: "1", After: "2"}}})
	for _, c := range []struct {
		f    filters
		want bool
	}{
		{filters{"service": {"we"}, "type": {"node", "service"}, "scope": {"swarm"}}, true},
		{filters{"service": {"abc"}, "event": {"update"}, "label": {"replicas.new=2", "name"}}, true},
		{filters{"service": {"db"}}, false},
		{filters{"scope": {"local"}}, false},
		{filters{"event": {"up"}}, false},
		{filters{"type": {"container"}}, false},
		{filters{"container": {"web"}}, false},
		{filters{"label": {"name=web", "other"}}, false},
		{filters{"label": {"name="}}, false},
	} {
		if got := matchesEvent(c.f, m); got != c.want {
			t.Errorf("matchesEvent(%v) = %t, want %t", c.f, got, c.want)
		}
	}
}

func TestBadEventRequests(t *testing.T) {
	w := newWorld(t)
	w.fails("GET /events?since=yesterday", nil, 400, "invalid value for 'since'")
	w.fails("GET /events?since=20&until=10", nil, 400, "cannot be after")
	w.fails(`GET /events?filters={"colour":["red"]}`, nil, 400, "invalid filter 'colour'")
}
