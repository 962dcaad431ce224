package orchestrator_test

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// scheduled creates a job that has a schedule and does not restart its tasks.
func (b *bed) scheduled(replicas uint64, change ...func(*api.Service)) string {
	b.t.Helper()
	return b.service("job", replicas, append([]func(*api.Service){func(s *api.Service) {
		s.Spec.Mode, s.Spec.Schedule = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, &api.Schedule{Cron: "@daily"}
		s.Spec.Task.Restart = api.RestartCondition_RESTART_NONE
	}}, change...)...)
}

// begin opens a round a second later, and returns the round's tasks.
func (b *bed) begin(id string) []*api.Task {
	b.t.Helper()
	b.now = b.now.Add(time.Second)
	serial := b.s.View().Service(id).Rounds.Serial
	b.apply(&api.Operation{Of: &api.Operation_BeginRound{BeginRound: &api.BeginRound{ServiceId: id, Serial: serial, Id: 100 + serial}}})
	b.settle()
	return b.wanted(id)
}

// wantRound lets the orchestrator settle, and wants the round to be "open", to have "succeeded", or
// to have failed with a message that has the text.
func (b *bed) wantRound(id, want string) {
	b.t.Helper()
	b.settle()
	r, got := b.s.View().Service(id).Rounds, "succeeded"
	if r.Open != 0 {
		got = "open"
	} else if r.Failures > 0 {
		got = r.Message
	}
	if !strings.Contains(got, want) {
		b.t.Fatalf("the round is %q, want %q; the tasks are %s", got, want, b.picture(id))
	}
}

func TestAScheduledJobRunsOnlyInRounds(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.scheduled(2, func(s *api.Service) { s.Spec.MaxConcurrent = 1 })
	b.settle()
	b.want(id, "")
	b.report(b.begin(id)[0], api.TaskState_TASK_COMPLETE)
	b.wantRound(id, "open")
	b.report(b.wanted(id)[0], api.TaskState_TASK_COMPLETE)
	b.wantRound(id, "succeeded")
	// A change between two rounds runs nothing, although it would restart an ordinary job.
	b.changeService(id, func(s *api.Service) { s.Spec.Task.Env, s.Spec.MaxConcurrent = []string{"A=b"}, 0 })
	b.after(time.Second)
	b.want(id, "1:complete@a 2:complete@a")

	tasks := b.begin(id)
	b.report(tasks[0], api.TaskState_TASK_FAILED)
	b.wantRound(id, "open")
	b.report(tasks[1], api.TaskState_TASK_COMPLETE)
	b.wantRound(id, "task job.1 failed")
	b.want(id, "1:failed@a 1:complete@a 2:complete@a 2:complete@a")
	for range 2 * warden.TaskHistoryPerSlot {
		for _, task := range b.begin(id) {
			b.report(task, api.TaskState_TASK_COMPLETE)
		}
		b.wantRound(id, "succeeded")
	}
	if n := len(b.s.View().TasksByService(id)); n != 2*warden.TaskHistoryPerSlot {
		t.Errorf("the job has %d tasks, want the history of two slots", n)
	}
}

func TestAScheduledJobKeepsItsRestartPolicy(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.scheduled(1, func(s *api.Service) {
		s.Spec.Task.Restart, s.Spec.Task.RestartAttemptsMax = api.RestartCondition_RESTART_ON_FAILURE, 1
	})
	b.report(b.begin(id)[0], api.TaskState_TASK_FAILED)
	b.wantRound(id, "open")
	b.after(time.Minute)
	b.report(b.wanted(id)[0], api.TaskState_TASK_FAILED)
	b.wantRound(id, "failed")
}

func TestAScheduledGlobalJob(t *testing.T) {
	b := newBed(t)
	id := b.scheduled(0, func(s *api.Service) { s.Spec.Mode = api.ServiceMode_SERVICE_MODE_GLOBAL_JOB })
	b.begin(id)
	b.wantRound(id, "no node fits")
	b.node("a", b.token)
	b.node("b", b.token)
	for range 2 {
		tasks := b.begin(id)
		if len(tasks) != 2 {
			t.Fatalf("the round has the tasks %s, want one on each node", b.picture(id))
		}
		for _, task := range tasks {
			b.report(task, api.TaskState_TASK_COMPLETE)
		}
		b.wantRound(id, "succeeded")
	}
}

func TestAMakersRoundEndsAfterItsTimeout(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token, func(n *api.Node) { n.Description.SecretMounts = "bind" })
	b.apply(store.Put(&api.Secret{Id: warden.NewID(), Name: "pw", Zones: []string{"default"}}, 0))
	id := b.scheduled(1, func(s *api.Service) { s.Spec.Task.Makes = &api.Making{Secrets: []string{"pw"}} })
	b.begin(id)
	b.after(warden.MakingTimeout)
	b.wantRound(id, "open")
	b.after(time.Minute)
	b.wantRound(id, "took longer than 10m0s (--makes-timeout): no suitable node")
	b.wantRound(id, "1 node that cannot give tasks an identity or /run/next")
	b.want(id, "")
}

func TestARoundEndsAtItsTimeLimit(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.scheduled(1, func(s *api.Service) {
		s.Spec.Task.TimeoutNs, s.Spec.Task.Restart = int64(time.Hour), api.RestartCondition_RESTART_ON_FAILURE
	})
	// The node says nothing.
	b.report(b.begin(id)[0], api.TaskState_TASK_RUNNING)
	b.after(time.Hour)
	b.wantRound(id, "open")
	hung := b.wanted(id)[0]
	b.after(time.Minute)
	b.wantRound(id, "(--job-timeout)")
	b.report(hung, api.TaskState_TASK_SHUTDOWN)

	// The node stops the task, which must not be restarted.
	task := b.begin(id)[0]
	b.after(time.Hour)
	b.report(task, api.TaskState_TASK_FAILED)
	b.wantRound(id, "(--job-timeout)")

	// The leader learns of a success only after the limit.
	task = b.begin(id)[0]
	b.now = b.now.Add(2 * time.Hour)
	b.report(task, api.TaskState_TASK_COMPLETE)
	b.wantRound(id, "succeeded")
}
