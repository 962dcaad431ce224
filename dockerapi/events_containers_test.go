package dockerapi

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/events"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// watchContainers opens a stream, and returns a function that checks its next events. Each is
// "NAME ACTION", with the exit code if it has one.
func watchContainers(c *client, filters string) (expect func(want ...string) eventMessage) {
	stream := json.NewDecoder(c.open("GET /events?filters="+filters, nil).Body)
	return func(all ...string) (m eventMessage) {
		c.t.Helper()
		for _, want := range all {
			m = eventMessage{}
			err := stream.Decode(&m)
			if got := strings.TrimSpace(m.Actor.Attributes["name"] + " " + string(m.Action) + " " + m.Actor.Attributes["exitCode"]); got != want {
				c.t.Fatalf("the next event for %s = %q, %v, want %q", filters, got, err, want)
			}
		}
		return m
	}
}

// A container's life gives the events create, start, die and destroy in order, with its exit code.
// A filtered stream gets only the matching events.
func TestEventsOfContainers(t *testing.T) {
	w := newRunWorld(t)
	c := runClient{w.client}
	all, ends := watchContainers(w.operator("vera"), `{"type":["container"]}`), watchContainers(w.client, `{"event":["die"],"container":["box"]}`)
	id := c.create("box", strings.Replace(runBody("serve", ""), "{", `{"Labels":{"team":"a"},`, 1))
	all("box create")
	c.gets("POST /containers/box/start", http.StatusNoContent)
	m := all("box start")
	if image := "127.0.0.1:5999/app"; m.Status != "start" || m.ID != id || m.Actor.ID != id || !strings.HasPrefix(m.From, image) ||
		m.Scope != "local" || m.Actor.Attributes["team"] != "a" || !matchesEvent(filters{"image": {image}, "label": {"team=a"}}, m) {
		t.Errorf("the event = %+v, want the container's ID, image and labels", m)
	}
	c.gets("POST /containers/box/stop", http.StatusNoContent)
	all("box die 143")
	ends("box die 143")
	c.gets("POST /containers/box/start", http.StatusNoContent)
	all("box start")
	c.gets("DELETE /containers/box?force=1", http.StatusNoContent)
	all("box die 137", "box destroy")
	ends("box die 137")

	c.create("quick", runBody("exit 3", ""))
	all("quick create")
	c.gets("POST /containers/quick/start", http.StatusNoContent)
	all("quick start", "quick die 3")

	// The container outlives the removal of its service until its program has ended.
	id = c.create("last", runBody("serve", ""))
	all("last create")
	c.gets("POST /containers/last/start", http.StatusNoContent)
	all("last start")
	c.gets("DELETE /services/"+id, http.StatusOK)
	all("last die 143", "last destroy")
}

func TestRecordsOfEventsHideValuesFromViewers(t *testing.T) {
	w := newRunWorld(t)
	events, err := w.callerOf("vera").Control.Events(t.Context(), &api.EventsRequest{Records: true, Detailed: true})
	if err == nil {
		_, err = events.Recv() // the start
	}
	if err != nil {
		t.Fatal(err)
	}
	c := runClient{w.client}
	c.create("box", runBody("serve sesame", "", "PASSWORD=sesame"))
	c.gets("POST /containers/box/start", http.StatusNoContent)
	for sawTask := false; !sawTask; {
		e, err := events.Recv()
		if err != nil || strings.Contains(e.String(), "sesame") {
			t.Fatalf("a viewer's event = %v, %v, want no value of the spec", e, err)
		}
		sawTask = e.GetRecords().GetTask() != nil
	}
}

// A service's task gives a container's events, including changes of health. A viewer of another
// zone and the read-only API get none of them.
func TestEventsOfTasks(t *testing.T) {
	node, web := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER)), storetest.Service("web", "default")
	w := &runWorld{world: newWorld(t, node, web, operatorRecord("carol", "viewer:pci"))}
	all, health := watchContainers(w.client, `{"scope":["local"]}`), watchContainers(w.client, `{"event":["health_status"]}`)
	carol, reader := watchContainers(w.operator("carol"), "{}"), watchContainers(w.reader("task"), "{}")
	task := storetest.Placed(storetest.Task(w.store.View().Service(web.Id), 1), node.Id)
	name := "web.1." + task.Id
	storetest.Propose(t, w.store, store.Put(task, 0))
	all(name + " create")
	report := func(status *api.TaskStatus) {
		if err := w.report(t.Context(), w.store.View().Task(task.Id), status); err != nil {
			t.Fatal(err)
		}
	}
	report(&api.TaskStatus{State: api.TaskState_TASK_STARTING, Health: api.Health_HEALTH_STARTING})
	all(name + " start")
	report(&api.TaskStatus{State: api.TaskState_TASK_RUNNING, Health: api.Health_HEALTH_HEALTHY})
	all(name + " health_status: healthy")
	health(name + " health_status: healthy") // A lagging stream would merge two changes.
	report(&api.TaskStatus{State: api.TaskState_TASK_FAILED, Health: api.Health_HEALTH_UNHEALTHY, ExitCode: 143})
	all(name+" health_status: unhealthy", name+" die 143")
	health(name + " health_status: unhealthy")
	storetest.Propose(t, w.store, store.Delete(w.store.View().Task(task.Id)))
	all(name + " destroy")

	// Neither another zone nor the read-only API has got any of these events.
	storetest.Propose(t, w.store, store.Put(storetest.Network("back", "pci", "default"), 0))
	carol("back create")
	reader("back create")
}

func TestEventOfARename(t *testing.T) {
	before := storetest.Service("old", "default")
	before.Spec.Run = &api.Run{}
	after := api.Clone(before)
	after.Spec.Name = "new"
	got := new(containerEvents).of(&api.Event{Kind: api.Kind_KIND_SERVICE, Action: "update",
		Records: &api.EventRecords{Service: after, Before: store.Wrap(before)}})
	if len(got) != 1 || got[0].Action != events.ActionRename || got[0].Actor.Attributes["name"] != "new" || got[0].Actor.Attributes["oldName"] != "/old" {
		t.Errorf("the events of a new name = %+v, want a rename with both names", got)
	}
}

func TestFiltersSpareTheWatchOfTasks(t *testing.T) {
	for _, f := range []filters{{"type": {"service"}}, {"scope": {"swarm"}}, {"event": {"update"}}, {"service": {"web"}}, {"volume": {"data"}}} {
		if wantsContainers(f) {
			t.Errorf("wantsContainers(%v) = true, want false", f)
		}
	}
}
