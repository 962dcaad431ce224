package orchestrator_test

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// releases is a service that follows a secret. Its releases are numbered from 1.
type releases struct {
	*bed
	web, secret string
	last        int
}

func newReleases(t *testing.T, onFailure api.FailureAction) *releases {
	secret := storetest.Secret("db")
	r := &releases{bed: newBed(t), secret: secret.Id, last: 1}
	r.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
	follow := storetest.Reference(secret)
	follow.Version = 0
	r.web = three(r.bed, func(s *api.Service) {
		s.Spec.Task.Secrets, s.Spec.Task.Env = []*api.SecretReference{follow}, []string{"R=1"}
		s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, FailureAction: onFailure}
	})
	return r
}

// step plays one event, and returns whether the store has accepted it.
func (r *releases) step(event string) bool {
	actor, ops := &api.Actor{Kind: "uid", Name: "0"}, []*api.Operation(nil)
	switch s := api.Clone(r.s.View().Service(r.web)); event {
	case "works":
		r.finish(r.web, 0)
		return true
	case "fails":
		r.stopAll(r.web)
		r.settle()
		r.report(r.wanted(r.web)[0], api.TaskState_TASK_FAILED)
		return true
	case "release-without-secret":
		s.Spec.Task.Secrets = nil
		fallthrough
	case "release":
		r.last++
		s.Spec.Task.Env = []string{fmt.Sprint("R=", r.last)}
		fallthrough
	case "resume":
		s.UpdateStatus = nil
		ops = append(ops, store.Put(s, s.Meta.Version))
	case "renew":
		actor = store.System("renewal", "")
		fallthrough
	case "rotate":
		next := api.Clone(r.s.View().Secret(r.secret))
		next.CurrentVersion++
		ops = append(ops, store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(next, next.CurrentVersion), 0))
	case "rollback":
		ops = append(ops, &api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: s.Id, Expect: s.Meta.Version}}})
	}
	c := storetest.Command(ops...)
	c.Actor = actor
	return r.tryCommand(c).GetCode() == ""
}

// play returns the release and the secret's version of the first task after the events.
func (r *releases) play(events string) string {
	for event := range strings.FieldsSeq(events) {
		if !r.step(event) {
			return event + " is refused"
		}
		r.settle()
	}
	r.finish(r.web, 0)
	task, how := r.wanted(r.web)[0].Spec, "follows"
	if r.s.View().Service(r.web).Spec.Task.Secrets[0].Version != 0 {
		how = "pins"
	}
	return fmt.Sprint(task.Env[0], " ", how, " ", task.Secrets[0].Version)
}

func TestRenewalsKeepThePreviousRelease(t *testing.T) {
	const pause, back = api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_ROLLBACK
	for _, c := range []struct {
		onFailure    api.FailureAction
		events, want string
	}{
		{pause, "release works renew works renew works rollback", "R=1 follows 3"},
		{pause, "release works renew rollback", "R=1 follows 2"},
		{pause, "release renew works rollback", "R=1 follows 2"},
		{pause, "release fails renew fails rollback", "R=1 follows 2"},
		{pause, "release-without-secret works renew rollback", "R=1 follows 2"},
		{pause, "release works rollback works renew works rollback", "R=2 follows 2"},
		{pause, "release works renew release works rollback", "R=2 follows 2"},
		{back, "release works renew works release fails", "R=2 follows 2"},
		{pause, "renew works rollback", "rollback is refused"},

		// A renewal that fails.
		{back, "renew fails", "R=1 pins 1"},
		{back, "release works renew works renew fails", "R=2 pins 2"},
		{back, "release works renew renew fails", "R=2 pins 1"},
		{back, "release works renew fails works rollback", "R=1 pins 1"},
		{back, "release renew fails", "R=1 pins 1"},
		{back, "release works renew release fails", "R=2 pins 1"},
		{pause, "release works renew fails", "R=2 follows 1"},
		{pause, "release works renew fails rollback", "R=2 pins 1"},
		{pause, "release works renew fails release fails rollback", "R=2 pins 1"},
		{pause, "release works renew fails resume works rollback", "R=1 follows 2"},
		{pause, "release works renew fails renew works rollback", "R=1 follows 3"},

		// An operator's rotation is an update like any other.
		{pause, "release works renew works rotate works rollback", "R=2 pins 2"},
		{pause, "rotate works renew works rollback", "rollback is refused"},
	} {
		t.Run(c.events, func(t *testing.T) {
			if got := newReleases(t, c.onFailure).play(c.events); got != c.want {
				t.Errorf("play(%q) = %q, want %q", c.events, got, c.want)
			}
		})
	}
}
