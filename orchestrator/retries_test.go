package orchestrator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// logins is a service whose tasks exit unless a database accepts their version of a secret. Two
// loops decide each pass, and one of them knows only the records, like a new leader.
type logins struct {
	*twins
	id      string
	accepts []uint64
	lasting bool // a task that has logged in keeps its connection
	mostNew int  // the most tasks with the newest version that a pause has had at once
}

func newLogins(t *testing.T, replicas uint64, change func(*api.ServiceSpec)) *logins {
	l := &logins{twins: newTwins(t, newBed(t), 1), accepts: []uint64{1}}
	follow := storetest.Reference(l.secret)
	follow.Version = 0
	l.id = l.service("web", replicas, func(s *api.Service) {
		s.Spec.Task.Secrets, s.Spec.Update = []*api.SecretReference{follow}, &api.UpdatePolicy{Parallelism: 1}
		if change != nil {
			change(s.Spec)
		}
	})
	l.run(20)
	return l
}

func (l *logins) record() *api.Service { return l.s.View().Service(l.id) }

// run plays the nodes for some seconds. It fails the test if a pause stops a running task.
func (l *logins) run(seconds int) {
	for range seconds {
		wasPaused, before := l.status(l.id).GetState().Paused(), l.wanted(l.id)
		l.pass()
		if wasPaused && l.status(l.id).GetState().Paused() {
			newest := 0
			for _, t := range before {
				if t.Serves() && l.s.View().Task(t.Id).DesiredState != api.TaskState_TASK_RUNNING {
					l.t.Fatalf("the pause has stopped a running task: %s", l.picture(l.id))
				}
				if t.Spec.Secrets[0].Version == l.s.View().Secret(l.secret.Id).CurrentVersion {
					newest++
				}
			}
			l.mostNew = max(l.mostNew, newest)
		}
		for _, t := range l.s.View().TasksByService(l.id) {
			accepted := slices.Contains(l.accepts, t.Spec.Secrets[0].Version)
			connected := l.lasting && l.now.UnixNano()-t.RunningNs > int64(5*time.Second)
			switch {
			case !t.Holds():
			case t.DesiredState == api.TaskState_TASK_SHUTDOWN:
				l.report(t, api.TaskState_TASK_SHUTDOWN)
			case t.Status.State < api.TaskState_TASK_RUNNING:
				l.report(t, api.TaskState_TASK_RUNNING)
			case !accepted && !connected:
				l.report(t, api.TaskState_TASK_FAILED)
			}
		}
		l.now = l.now.Add(time.Second)
	}
}

// play plays events such as "rotate db=- 10s db=2", and then five more minutes.
func (l *logins) play(events string) {
	for event := range strings.FieldsSeq(events + " 300s") {
		s, actor, ops := api.Clone(l.record()), &api.Actor{Kind: "uid", Name: "0"}, []*api.Operation(nil)
		if d, err := time.ParseDuration(event); err == nil {
			l.run(int(d / time.Second))
			continue
		}
		if versions, ok := strings.CutPrefix(event, "db="); ok {
			l.accepts = nil
			for _, digit := range strings.Trim(versions, "-") {
				l.accepts = append(l.accepts, uint64(digit-'0'))
			}
			continue
		}
		switch event {
		case "lasting":
			l.lasting = true
			continue
		case "renew":
			actor = store.System("renewal", "")
			fallthrough
		case "rotate":
			next := api.Clone(l.s.View().Secret(l.secret.Id))
			next.CurrentVersion++
			ops = append(ops, store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(next, next.CurrentVersion), 0))
		case "release":
			s.Spec.Task.Env = []string{fmt.Sprint("R=", l.index)}
			ops = append(ops, store.Put(s, s.Meta.Version))
		case "follow", "pin":
			s.Spec.Task.Secrets[0].Version = map[string]uint64{"pin": 1}[event]
			ops = append(ops, store.Put(s, s.Meta.Version))
		case "rollback":
			ops = append(ops, &api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: s.Id, Expect: s.Meta.Version}}})
		case "rm1":
			ops = append(ops, store.Delete(l.s.View().SecretVersion(l.secret.Id, 1)))
		}
		c := storetest.Command(ops...)
		c.Actor = actor
		if r := l.tryCommand(c); r.GetCode() != "" {
			l.t.Fatalf("%s is refused: %v", event, r)
		}
	}
}

// outcome gives the state of the update, the versions of the tasks that stay up, and any pin.
func (l *logins) outcome() string {
	s := l.record()
	words := []string{s.UpdateStatus.State.Word()}
	for _, t := range l.wanted(l.id) {
		if t.Serves() && l.now.UnixNano()-t.RunningNs > int64(5*time.Second) {
			words = append(words, fmt.Sprint(t.Spec.Secrets[0].Version))
		}
	}
	if r := s.Spec.Task.Secrets[0]; s.PinnedByRollback(r) {
		words = append(words, "pinned")
	} else if r.Version != 0 {
		words = append(words, "chosen")
	}
	return strings.Join(words, " ")
}

func onFailure(action api.FailureAction) func(*api.ServiceSpec) {
	return func(s *api.ServiceSpec) { s.Update.FailureAction = action }
}

func attempts(n uint32) func(*api.ServiceSpec) {
	return func(s *api.ServiceSpec) { s.Task.RestartAttemptsMax = n }
}

func TestRotationReachesEveryTask(t *testing.T) {
	const restarts = "rotate db=- 10s db=2" // The database restarts with the new password.
	back, goOn := onFailure(api.FailureAction_FAILURE_ACTION_ROLLBACK), onFailure(api.FailureAction_FAILURE_ACTION_CONTINUE)
	startFirst := func(s *api.ServiceSpec) { s.Update.Order = api.UpdateOrder_UPDATE_ORDER_START_FIRST }
	global := func(s *api.ServiceSpec) { s.Mode = api.ServiceMode_SERVICE_MODE_GLOBAL }
	tolerant := func(s *api.ServiceSpec) { s.Update.MaxFailureRatio = 0.4 }
	for _, c := range []struct {
		name         string
		replicas     uint64
		change       func(*api.ServiceSpec)
		events, want string
		retries      string // how Retries.Text begins
	}{
		{"one replica", 1, nil, restarts, "completed 2", ""},
		{"three replicas", 3, nil, restarts, "completed 2 2 2", ""},
		{"lasting connections", 3, nil, "lasting " + restarts, "completed 2 2 2", ""},
		{"global", 0, global, restarts, "completed 2 2 2 2", ""},
		{"start-first", 2, startFirst, restarts, "completed 2 2", ""},
		{"tolerated failures", 3, tolerant, restarts, "completed 2 2 2", ""},
		{"continue", 2, goOn, restarts, "completed 2 2", ""},
		{"rollback", 3, back, restarts, "completed 2 2 2", ""},
		{"renewal", 2, nil, "renew db=- 10s db=2", "completed 2 2", ""},
		{"second rotation", 2, nil, "rotate db=- 20s rotate 10s db=3", "completed 3 3", ""},
		{"second rotation after a rollback", 2, back, "rotate db=- 20s rotate 10s db=3", "completed 3 3", ""},
		{"the database changes much later", 2, nil, "rotate 200s db=2", "completed 2 2", ""},
		{"enough attempts", 3, attempts(3), restarts, "completed 2 2 2", ""},
		{"one attempt after a rollback", 1, func(s *api.ServiceSpec) { back(s); attempts(1)(s) }, "rotate db=- 5s db=2", "completed 2", ""},
		{"too few attempts", 1, attempts(2), "rotate db=- 60s db=2", "paused", "retries get key@1, or key@2 if"},

		{"bad value", 3, nil, "rotate", "paused 1 1 1", "retries get key@1, or key@2 if"},
		{"bad value and an outage", 3, nil, "rotate 5s db=- 30s db=1", "paused 1 1 1", "retries get key@1, or key@2 if"},
		{"bad value, a rollback and an outage", 3, back, "rotate 3s db=- 30s db=1", "rollback_paused 1 1 1 pinned", "retries get key@1, or"},
		{"a release is not tried again", 1, nil, "release " + restarts, "paused", "retries get the earlier version of the service, with key@1"},

		{"no way back", 1, nil, "rotate db=12 4s rm1 db=-", "paused", "retries get key@2, because a part of the earlier version was removed"},
		{"no way back for a rollback", 1, back, "rotate db=12 4s rm1 db=-", "paused", "retries get key@2, because"},
		{"no way back, and the value works", 1, nil, "rotate db=12 4s rm1 db=- 10s db=2", "completed 2", ""},
		{"the way back goes during the pause", 1, attempts(1), "rotate db=- 30s rm1", "paused", "retries get key@2, because"},

		{"a resumed rotation keeps its way back", 1, back, restarts + " 100s db=12 rollback", "rollback_completed 1 chosen", ""},
		{"a resumed renewal keeps the release", 1, back, "release 20s renew db=- 10s db=2 100s rollback", "rollback_completed 2", ""},

		{"automatic pin", 1, back, "rotate", "rollback_completed 1 pinned", ""},
		{"the pin outlives a release", 1, back, "rotate 30s release 30s rollback", "rollback_completed 1 pinned", ""},
		{"following fails again", 1, back, "rotate 30s follow", "rollback_completed 1 pinned", ""},
		{"following works", 1, back, "rotate 30s db=12 follow", "completed 2", ""},
		{"a person pins the version again", 1, back, "rotate 30s db=12 follow 30s pin", "completed 1 chosen", ""},
		{"a person's rollback", 1, nil, "rotate 30s rollback", "rollback_completed 1 chosen", ""},
		{"a person's pin is not lifted", 1, back, "pin 30s rotate release db=- 10s db=2", "rollback_paused chosen", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLogins(t, c.replicas, c.change)
			l.play(c.events)
			if got := l.outcome(); got != c.want {
				t.Errorf("play(%q) = %q, want %q: %s", c.events, got, c.want, l.picture(l.id))
			}
			if got := l.status(l.id).Retries.Text(); !strings.HasPrefix(got, c.retries) || (got == "") != (c.retries == "") {
				t.Errorf("the pause says %q, want %q", got, c.retries)
			}
			if strings.HasPrefix(c.name, "bad value") && l.mostNew > 1 {
				t.Errorf("%d tasks had the bad value at once, want 1 at most", l.mostNew)
			}
		})
	}
}
