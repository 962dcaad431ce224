package stack

import (
	"testing"
	"time"

	"warden/api"
	"warden/convergence"
)

func watched(id string, status *api.UpdateStatus) *api.Service {
	return &api.Service{Id: id, Spec: &api.ServiceSpec{Replicas: 1, Task: &api.TaskSpec{Restart: api.RestartCondition_RESTART_ANY}}, UpdateStatus: status}
}

func line(service, id string, desired, state api.TaskState, message string) *api.Line {
	t := &api.Task{Id: id, ServiceId: service, Slot: 1, DesiredState: desired, Status: &api.TaskStatus{State: state, Message: message}}
	return &api.Line{Object: &api.Object{Of: &api.Object_Task{Task: t}}, Current: new(true)}
}

func running(service string) *api.Line {
	return line(service, service+"1", api.TaskState_TASK_RUNNING, api.TaskState_TASK_RUNNING, "")
}

func watchOf(action Action, ids ...string) *Watch {
	var changes []*Change
	for _, id := range ids {
		changes = append(changes, &Change{Action: action, Kind: api.Kind_KIND_SERVICE, ID: id})
	}
	return NewWatch(changes, 10)
}

// An application fails until its database is up, so it gets another attempt after that.
func TestAFailingServiceWaitsForTheOthers(t *testing.T) {
	w, start := watchOf(Create, "db", "app"), time.Unix(1000, 0)
	for _, look := range []struct {
		at      time.Duration
		attempt string
		stuck   bool
	}{{0, "1", false}, {4 * time.Second, "1", false}, {6 * time.Second, "1", false}, {9 * time.Second, "1", false}, {10 * time.Second, "2", false}, {14 * time.Second, "2", true}} {
		w.Look([]*api.Service{watched("db", nil), watched("app", nil)}, []*api.Line{running("db"),
			line("app", "next"+look.attempt, api.TaskState_TASK_RUNNING, api.TaskState_TASK_PENDING, "waiting"),
			line("app", "last"+look.attempt, api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_FAILED, "no database")}, start.Add(look.at))
		if got := w.Stuck(start.Add(look.at)); got != look.stuck {
			t.Errorf("Stuck() after %v = %t, want %t", look.at, got, look.stuck)
		}
	}
	if db, app := w.Services[0].Verdict, w.Services[1].Verdict; db != convergence.Converged || app != convergence.Failing {
		t.Errorf("the verdicts are %q and %q, want converged and failing", db, app)
	}
}

func TestTheFirstLook(t *testing.T) {
	rolledBack := func(index uint64) *api.UpdateStatus {
		return &api.UpdateStatus{State: api.UpdateState_UPDATE_ROLLED_BACK, Index: index, Message: "exit code 1"}
	}
	for name, c := range map[string]struct {
		action   Action
		services []*api.Service
		want     convergence.Verdict
	}{
		"an untouched service is not verified again": {Keep, []*api.Service{watched("web", nil)}, convergence.Converged},
		"a changed one is":                           {Update, []*api.Service{watched("web", nil)}, convergence.UnderWay},
		"the deploy was rolled back already":         {Update, []*api.Service{watched("web", rolledBack(12))}, convergence.RolledBack},
		"an earlier update was rolled back":          {Keep, []*api.Service{watched("web", rolledBack(8))}, convergence.Converged},
		"the service is gone":                        {Create, nil, convergence.Ended},
	} {
		w := watchOf(c.action, "web")
		if w.Look(c.services, []*api.Line{running("web")}, time.Unix(1000, 0)); w.Services[0].Verdict != c.want {
			t.Errorf("%s: the verdict is %q, want %q", name, w.Services[0].Verdict, c.want)
		}
	}
}
