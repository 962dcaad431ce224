package orchestrator_test

import (
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

// Forecast compares the state with the tasks that nodes list, and names each task that would be
// started, stopped, replaced or refreshed. Tasks on a connected node without a list count as
// unchanged.
func TestForecast(t *testing.T) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	up, down, silent := storetest.Node("up", token), storetest.Node("down", token), storetest.Node("silent", token)
	objects := []*api.Object{store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(storetest.Zone(warden.DefaultZone)), store.Wrap(up), store.Wrap(down), store.Wrap(silent)}
	live := []*api.LiveTask{{Id: warden.NewID(), Name: "newer.1"}}
	// add makes a service with two running tasks. change may edit the spec, and the node's entry
	// for each task.
	add := func(name string, on *api.Node, change func(*api.ServiceSpec, *api.LiveTask)) {
		s := storetest.Service(name, warden.DefaultZone)
		s.Spec.Replicas = 2
		for _, task := range []*api.Task{storetest.Task(s, 1), storetest.Task(s, 2)} {
			task.NodeId, task.Status.State = on.Id, api.TaskState_TASK_RUNNING
			listed := &api.LiveTask{Id: task.Id, Name: task.Name()}
			if change(s.Spec, listed); listed.Id != "" && on == up {
				live = append(live, listed)
			}
			objects = append(objects, store.Wrap(task))
		}
		objects = append(objects, store.Wrap(s))
	}
	nothing := func(*api.ServiceSpec, *api.LiveTask) {}
	add("same", up, nothing)
	add("unlisted", silent, nothing)
	add("away", down, nothing)
	add("ended", up, func(_ *api.ServiceSpec, l *api.LiveTask) { l.Id = "" })
	add("files", up, func(_ *api.ServiceSpec, l *api.LiveTask) { l.VersionSum = 2 })
	add("grown", up, func(s *api.ServiceSpec, _ *api.LiveTask) { s.Replicas = 3 })
	add("off", up, func(s *api.ServiceSpec, _ *api.LiveTask) { s.Replicas = 0 })
	add("updated", up, func(s *api.ServiceSpec, _ *api.LiveTask) { s.Task.Force = 1 })

	effects, unchanged := orchestrator.Forecast(storetest.New(t, objects...).View(), map[string]bool{up.Id: true, silent.Id: true}, map[string][]*api.LiveTask{up.Id: live}, time.Now())
	var got []string
	for _, e := range effects {
		got = append(got, e.Name+" "+e.Effect)
	}
	want := []string{"away.1 replace", "away.2 replace", "ended.1 replace", "ended.2 replace", "files.1 refresh", "files.2 refresh", "grown.3 start", "newer.1 stop",
		"off.1 stop", "off.2 stop", "updated.1 replace", "updated.2 replace"}
	if !slices.Equal(got, want) || unchanged != 6 {
		t.Errorf("Forecast() = %q and %d unchanged, want %q and 6", got, unchanged, want)
	}
}
