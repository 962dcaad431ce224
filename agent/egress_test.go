package agent_test

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
	"warden/internal/network/egress"
	"warden/store"
	"warden/store/storetest"
)

// ShareCalls says that every share of a fake task is on 192.0.2.1.
func (t *fakeTask) ShareCalls() []egress.Rule {
	return []egress.Rule{egress.Host(netip.MustParseAddr("192.0.2.1"))}
}

func TestTaskStopsWhenTheEgressListForbidsItsShare(t *testing.T) {
	for entry, want := range map[string]api.TaskState{"192.0.2.0/24": api.TaskState_TASK_RUNNING, "192.0.2.2": api.TaskState_TASK_FAILED} {
		synctest.Test(t, func(t *testing.T) {
			c, web := newClusterWithShare(t)
			c.run()
			c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
			zone := api.Clone(c.store.View().Zone("default"))
			zone.TaskPolicy.EgressListed, zone.TaskPolicy.EgressAllowed = true, []string{entry}
			storetest.Propose(t, c.store, store.Put(zone, zone.Meta.GetVersion()))
			time.Sleep(time.Minute)
			got := c.status(web.Id)
			if got.State != want || strings.Contains(got.Error, "--egress-add 192.0.2.1 default") != want.Ended() {
				t.Errorf("with the entry %s, the task has the status %v, want %v, and the missing entry if it has ended", entry, got, want)
			}
		})
	}
}

func TestManagersCannotLiftASignedEgressList(t *testing.T) {
	g := newGuarded(t)
	spec := g.Spec("web", "true")
	g.Order(spec)
	g.Rules(func(r *api.CharterRules) { r.TaskPolicy = &api.TaskPolicy{EgressListed: true} })
	g.sendCharter()
	task := taskOf(spec)
	g.must(g.send(&api.AssignmentSet{PutTasks: []*api.Task{task}, TaskPolicy: &api.TaskPolicy{}}))
	if s := g.await(task, began); !strings.Contains(s.Error, "host network") {
		t.Errorf("the task has the status %v, want a refusal of the host network", s)
	}
}

func TestASignedListStopsATaskThatNoManagerHasMentioned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded(t)
		g.Rules(func(r *api.CharterRules) { r.TaskPolicy = &api.TaskPolicy{ShareServers: []string{"nas"}} })
		spec := g.Spec("web", "true")
		spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data",
			DriverOptions: map[string]string{"type": "nfs", "device": "nas:/web"}}}
		g.Order(spec)
		g.sendCharter()
		task := taskOf(spec)
		g.want(task, "")
		g.restart()
		g.Rules(func(r *api.CharterRules) { r.TaskPolicy.EgressListed = true })
		g.sendCharter()
		g.must(g.reports.Send(&api.WatchRequest{TimeNs: 1}))
		g.await(task, ended)
	})
}
