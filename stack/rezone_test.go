package stack

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestOnlyAnUnusedStackIsToldToStartOver(t *testing.T) {
	const file = `
services: {db: {image: registry.test/db, secrets: [pw]}}
secrets: {pw: {x-warden: {generate: true}}}
`
	w := newWorld(t)
	w.deploy(file, Options{})
	waiting := api.Clone(storetest.Task(w.service("db"), 1))
	waiting.Spec.Secrets[0].Version = 1
	storetest.Propose(t, w.store, store.Put(waiting, 0))
	check := func(what, file string, want bool) {
		t.Helper()
		if got := fmt.Sprintf("%#v", w.plan(file, Options{Zone: "pci"}).Problems); strings.Contains(got, "no task of the stack") != want {
			t.Errorf("NewPlan(%s) has the problems %s, want the hint to remove the stack: %t", what, got, want)
		}
	}
	check("a stack that waits", file, true)
	check("a secret whose file is gone", strings.Replace(file, "x-warden: {generate: true}", "file: gone", 1), false)
	storetest.Propose(t, w.store, storetest.Advance(w.service("db"), api.UpdateState_UPDATE_COMPLETED))
	check("a stack that has worked", file, false)
}

func TestOnlyWaited(t *testing.T) {
	// Each service is created at time 0.
	task := func(created time.Duration, node string) *api.Task {
		return &api.Task{Meta: &api.Meta{CreatedNs: int64(created)}, NodeId: node}
	}
	completed := func(steady bool) *api.Service {
		return &api.Service{UpdateStatus: &api.UpdateStatus{State: api.UpdateState_UPDATE_COMPLETED, Steady: steady}}
	}
	first := task(time.Second, "")
	for _, tc := range []struct {
		name    string
		service *api.Service
		tasks   []*api.Task
		want    bool
	}{
		{"a rollout that found no node", completed(false), []*api.Task{first}, true},
		{"a rollout that worked", completed(true), []*api.Task{first}, false},
		{"an earlier spec that worked", &api.Service{Previous: &api.PreviousSpec{}}, []*api.Task{first}, false},
		{"a task on a node", completed(false), []*api.Task{first, task(time.Second, "w1")}, false},
		{"a task that may replace another", completed(false), []*api.Task{first, task(time.Hour, "")}, false},
		{"a service without tasks", completed(false), nil, false},
		{"a job before its first round", &api.Service{Rounds: &api.Rounds{}}, nil, true},
		{"a job after a round", &api.Service{Rounds: &api.Rounds{BegunNs: 1}}, nil, false},
	} {
		if got := onlyWaited(tc.service, tc.tasks); got != tc.want {
			t.Errorf("onlyWaited(%s) = %t, want %t", tc.name, got, tc.want)
		}
	}
}
