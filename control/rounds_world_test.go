package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

// renewing is a staffed world whose leader runs rounds and places tasks. The test plays the nodes a
// and b of zone pci.
type renewing struct {
	staffed
	nodes   map[string]*api.Node // by host name
	changed chan struct{}        // tells the orchestrator that down has changed
	resign  func()               // ends the leader's loops

	mu      sync.Mutex // guards the fields below
	down    map[string]bool
	written map[string][]*api.MadeValue // by task ID
	problem string                      // what each complete task reports
}

func newRenewing(t *testing.T) *renewing {
	t.Parallel()
	w := &renewing{nodes: map[string]*api.Node{}, changed: make(chan struct{}, 1), down: map[string]bool{}, written: map[string][]*api.MadeValue{}}
	for _, name := range []string{"a", "b"} {
		n := worker(name)
		n.Zone, n.Description = "pci", &api.NodeDescription{Hostname: name, Executor: "process", SecretMounts: "detached", ApplyVersion: warden.ApplyVersion}
		w.nodes[name] = n
	}
	w.staffed = newStaffed(t, w.nodes["a"], w.nodes["b"])
	w.lead()
	return w
}

// lead starts the loops of a new leader.
func (w *renewing) lead() {
	ctx, cancel := context.WithCancel(w.t.Context())
	var loops sync.WaitGroup
	loops.Go(func() {
		w.Renew(ctx, func(_ context.Context, _ string, r *api.CollectRequest) (*api.CollectReply, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if values, kept := w.written[r.TaskId]; kept {
				return api.Clone(&api.CollectReply{Values: values, Problem: w.problem}), nil
			}
			return nil, warden.Errorf(warden.CodeNotFound, "", "no values")
		})
	})
	loops.Go(func() {
		_ = orchestrator.New(orchestrator.Config{Store: w.store, NodeID: w.self, LivenessChanged: func() <-chan struct{} { return w.changed },
			Liveness: func(id string) api.Liveness {
				w.mu.Lock()
				defer w.mu.Unlock()
				if w.down[id] {
					return api.Liveness_LIVENESS_DOWN
				}
				return api.Liveness_LIVENESS_READY
			}}).Run(ctx)
	})
	w.resign = func() { cancel(); loops.Wait() }
	w.t.Cleanup(w.resign)
}

func (w *renewing) silence(nodeID string) {
	w.mu.Lock()
	w.down[nodeID] = true
	w.mu.Unlock()
	w.changed <- struct{}{}
}

// until waits for a state in which the condition holds.
func (w *renewing) until(what string, holds func(v *store.View) bool) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	watch := w.store.Watch()
	defer watch.Close()
	for !holds(w.store.View()) {
		if _, err := watch.Next(ctx); err != nil {
			w.t.Fatalf("waited in vain until %s; the job's rounds are %v", what, w.rounds())
		}
	}
}

func (w *renewing) rounds() *api.Rounds { return w.store.View().ServiceByName("job").GetRounds() }

// makerSpec returns the job "job" of zone pci, which makes the secret pw from the seed.
func makerSpec(change ...func(*api.ServiceSpec)) *api.ServiceSpec {
	spec := &api.ServiceSpec{Name: "job", Mode: api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, Replicas: 1, Task: &api.TaskSpec{
		Image: "host", Command: []string{"true"}, Zone: "pci", RestartDelayNs: int64(time.Hour),
		Makes: &api.Making{Secrets: []string{"pw"}, Seed: "seed"}}}
	for _, f := range change {
		f(spec)
	}
	return spec
}

func (w *renewing) create(spec *api.ServiceSpec) {
	w.t.Helper()
	w.must("dana", "CreateService", &api.CreateServiceRequest{Spec: spec})
}

// follow creates a service with one running task on node b, which gets pw in place.
func (w *renewing) follow() *api.Task {
	w.t.Helper()
	w.create(&api.ServiceSpec{Name: "app", Replicas: 1, Task: &api.TaskSpec{Image: "host", Command: []string{"true"}, Zone: "pci",
		Constraints: []string{"node.hostname==b"}, Secrets: []*api.SecretReference{{SecretName: "pw", OnChange: api.OnChange_ON_CHANGE_NONE}}}})
	t := w.placed("app")
	storetest.Propose(w.t, w.store, storetest.Report(t, api.TaskState_TASK_RUNNING))
	return t
}

// placed waits for a task of the service that should run and has not ended.
func (w *renewing) placed(service string) (task *api.Task) {
	w.t.Helper()
	w.until("service "+service+" has a task", func(v *store.View) bool {
		s := v.ServiceByName(service)
		for _, t := range v.PresentByService(s.Id) {
			if t.Holds() && t.DesiredState == api.TaskState_TASK_RUNNING && (s.Rounds == nil || s.InRound(t)) {
				task = t
			}
		}
		return task != nil
	})
	return task
}

// end reports the end of the job's task, and waits until its round has ended. The task has written
// the values, each as NAME=VALUE.
func (w *renewing) end(t *api.Task, state api.TaskState, values ...string) {
	w.t.Helper()
	w.mu.Lock()
	w.written[t.Id] = nil
	for _, value := range values {
		name, data, _ := strings.Cut(value, "=")
		w.written[t.Id] = append(w.written[t.Id], &api.MadeValue{Name: name, Data: []byte(data)})
	}
	w.mu.Unlock()
	w.report(t, state)
}

// report is like end for a node that has lost the values.
func (w *renewing) report(t *api.Task, state api.TaskState) {
	w.t.Helper()
	storetest.Propose(w.t, w.store, storetest.Report(t, state))
	w.until("the round has ended", func(v *store.View) bool { return !v.Service(t.ServiceId).InRound(t) })
}

func (w *renewing) succeed(value string) {
	w.t.Helper()
	w.end(w.placed("job"), api.TaskState_TASK_COMPLETE, "pw="+value)
}

func (w *renewing) request(options *api.RoundOptions) {
	w.t.Helper()
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "pw", Job: options})
}

// wantValue wants the current version of pw as "VERSION VALUE".
func (w *renewing) wantValue(want string) {
	w.t.Helper()
	s := w.store.View().SecretByName("pw")
	if got := fmt.Sprint(s.CurrentVersion, " ", w.value(w.t, s.Id, s.CurrentVersion)); got != want {
		w.t.Errorf("pw = %q, want %q", got, want)
	}
}

// given returns the secrets of a task, as in "pw@1 seed@2".
func given(t *api.Task) string {
	var refs []string
	for _, r := range t.Spec.Secrets {
		refs = append(refs, fmt.Sprintf("%s@%d", r.SecretName, r.Version))
	}
	return strings.Join(refs, " ")
}

// wantNext waits for the job's next task, and wants it to have the secrets.
func (w *renewing) wantNext(secrets string) *api.Task {
	w.t.Helper()
	t := w.placed("job")
	if got := given(t); got != secrets {
		w.t.Fatalf("the job's task has %q, want %q", got, secrets)
	}
	return t
}

// wantStatus wants a line of the status that has the text.
func (w *renewing) wantStatus(text string) {
	w.t.Helper()
	r := do[*api.StatusReply](w.t, w.Server, "Status", &api.StatusRequest{})
	if all := strings.Join(slices.Concat(r.Unwell, r.Notes), "\n"); !strings.Contains(all, text) {
		w.t.Errorf("the status is\n%s\nwant %q in it", all, text)
	}
}
