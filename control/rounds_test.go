package control_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

func TestARoundStoresWhatTheJobHasWritten(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec())
	first := w.wantNext("seed@1")
	w.resign() // A new leader finishes the round.
	w.lead()
	w.end(first, api.TaskState_TASK_COMPLETE, "pw=one")
	w.wantValue("1 one")
	v := w.store.View()
	if v.Object(api.Kind_KIND_EXPOSURE, store.ExposureID(first.NodeId, v.SecretByName("pw").Id, 1)) == nil {
		t.Error("the node that made the value has no exposure")
	}
	// This order makes the node wipe the values.
	w.until("the task is told to stop", func(v *store.View) bool { return v.Task(first.Id).Past() })

	w.request(&api.RoundOptions{})
	second := w.wantNext("pw@1 seed@2")
	if !slices.Contains(second.Spec.Env, "WARDEN_ROUND=request") {
		t.Errorf("the task's environment is %q, want the cause of the round", second.Spec.Env)
	}
	w.end(second, api.TaskState_TASK_COMPLETE, "pw=two")
	w.wantValue("2 two")
	if s := w.store.View().ServiceByName("job"); !s.Rounds.Settled() || s.Rounds.Open != 0 || s.Meta.Version != 1 {
		t.Errorf("after two rounds the job is %v, want it idle and unchanged", s)
	}
}

func TestABadResultKeepsTheValueAndTheSeed(t *testing.T) {
	w := newRenewing(t)
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "other", Data: []byte("theirs")})
	w.create(makerSpec())
	w.end(w.placed("job"), api.TaskState_TASK_COMPLETE)
	w.wantStatus("wrote no first value to /run/next/pw")
	w.request(&api.RoundOptions{})
	w.succeed("one")
	const complete = api.TaskState_TASK_COMPLETE
	for want, end := range map[string]func(*api.Task){
		"wrote no new value":                func(t *api.Task) { w.end(t, complete) },
		"no new value to /run/next":         func(t *api.Task) { w.end(t, complete, "pw=one") },
		`"other", which the job does not`:   func(t *api.Task) { w.end(t, complete, "pw=two", "other=mine") },
		`"seed", which the job does not`:    func(t *api.Task) { w.end(t, complete, "seed=mine") },
		"or two values, for pw":             func(t *api.Task) { w.end(t, complete, "pw=two", "pw=three") },
		"an empty value":                    func(t *api.Task) { w.end(t, complete, "pw=") },
		"512001 bytes; the limit is 512000": func(t *api.Task) { w.end(t, complete, "pw="+strings.Repeat("x", warden.SecretBytesMax+1)) },
		"the node has lost the values":      func(t *api.Task) { w.report(t, complete) },
		"task job.1 failed":                 func(t *api.Task) { w.end(t, api.TaskState_TASK_FAILED, "pw=two") },
	} {
		w.request(&api.RoundOptions{})
		end(w.wantNext("pw@1 seed@2"))
		w.wantValue("1 one")
		w.wantStatus(want)
	}
	if f := control.ClusterFacts(w.store.View(), time.Now()); f.RoundsFailing != 1 || f.RenewedNs == 0 || f.RenewalDueNs == 0 {
		t.Errorf("the facts are %v, want a failing round and the times of the renewals", f)
	}
	seen := w.must("vic", "List", &api.ListRequest{Kind: api.Kind_KIND_SERVICE, References: []string{"job"}}).(*api.ListReply)
	if message := seen.Objects[0].GetService().GetRounds().GetMessage(); !strings.Contains(message, "need the role deployer") {
		t.Errorf("a viewer reads the message %q, want it hidden", message)
	}
	w.request(&api.RoundOptions{NewSeed: true})
	w.end(w.wantNext("pw@1 seed@3"), complete, "pw="+strings.Repeat("x", warden.SecretBytesMax))
	if r := w.rounds(); r.Failures != 0 || r.Message != "" || w.store.View().SecretByName("other").CurrentVersion != 1 {
		t.Errorf("after a good round the rounds are %v, want no failure and the other secret unchanged", r)
	}
}

func TestAJobWithoutASeedMayKeepItsValue(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Makes.Seed = "" }))
	w.succeed("one")
	w.request(&api.RoundOptions{})
	w.succeed("one")
	w.wantValue("1 one")
	if r := w.rounds(); r.Failures != 0 || !r.Settled() || !strings.Contains(r.Message, "no new value") {
		t.Errorf("the rounds are %v, want a success that says why there is no new version", r)
	}
}

func TestAMendedJobRunsAtOnce(t *testing.T) {
	w := newRenewing(t)
	w.must("dana", "CreateConfig", &api.CreateSecretRequest{Name: "script", Data: []byte("bad")})
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Configs = []*api.SecretReference{{SecretName: "script"}} }))
	w.end(w.placed("job"), api.TaskState_TASK_FAILED)
	w.must("dana", "RotateConfig", &api.RotateSecretRequest{Reference: "script", Data: []byte("better")})
	w.end(w.wantNext("seed@1"), api.TaskState_TASK_FAILED)
	s := api.Clone(w.store.View().ServiceByName("job"))
	s.Spec.Task.Env = []string{"A=b"}
	w.must("dana", "UpdateService", &api.UpdateServiceRequest{Reference: "job", Version: s.Meta.Version, Spec: s.Spec})
	w.wantNext("seed@1")
}

func TestAnOperatorsValueWinsOverAnOpenRound(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec())
	w.succeed("one")
	w.request(&api.RoundOptions{})
	task := w.placed("job")
	w.resign()
	storetest.Propose(t, w.store, storetest.Report(task, api.TaskState_TASK_COMPLETE))
	late := &api.Operation{Of: &api.Operation_EndRound{EndRound: &api.EndRound{ServiceId: task.ServiceId, Id: w.rounds().Open, TaskId: task.Id}}}
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "pw", Data: []byte("typed")})
	_, err := w.store.Propose(t.Context(), storetest.Command(late))
	wantError(t, "the end of the dropped round", err, warden.CodeConflict)
	w.wantValue("2 typed")
	// The next deployment of a stack does not restore the secret's first value.
	w.must("dana", "UpdateSecret", &api.UpdateSecretRequest{Reference: "pw", Data: []byte("first")})
	w.wantValue("2 typed")
}

// The store does not rely on the leader's own checks.
func TestTheStoreTakesValuesOnlyFromTheRoundsTask(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec())
	task := w.placed("job")
	w.resign()
	finish := func(taskID string, more ...*api.Operation) error {
		end := &api.EndRound{ServiceId: task.ServiceId, Id: w.rounds().Open, TaskId: taskID}
		_, err := w.store.Propose(t.Context(), store.Command(store.System("renewal", w.self),
			append([]*api.Operation{{Of: &api.Operation_EndRound{EndRound: end}}}, more...)...))
		return err
	}
	wantError(t, "a task that still runs", finish(task.Id), warden.CodeConflict)
	wantError(t, "another service's task", finish(w.tasks["pci-web"]), warden.CodeConflict)
	storetest.Propose(t, w.store, storetest.Report(task, api.TaskState_TASK_COMPLETE))
	other := storetest.Secret("other", "pci")
	wantError(t, "another secret", finish(task.Id, store.Put(other, 0), store.Put(storetest.SecretVersion(other, 1), 0)), warden.CodeDenied)
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: task.NodeId, Force: true, Compromised: true})
	wantError(t, "an evicted node", finish(task.Id), warden.CodeConflict)
}

func TestARoundWaitsForTasksWithAnOlderValue(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.hostname==a"} }))
	w.succeed("one")
	app := w.follow()
	refreshed := func(n uint32) {
		w.until("the client's record has the new value", func(v *store.View) bool { return v.Task(app.Id).Refreshes == n })
	}
	w.request(&api.RoundOptions{})
	w.succeed("two")
	refreshed(1)
	w.request(&api.RoundOptions{})
	w.wantStatus("job job: its round waits for tasks of app")
	report := storetest.Report(app, api.TaskState_TASK_RUNNING)
	report.GetReportTask().Status.Refreshes = 1
	confirmed := storetest.Propose(t, w.store, report).Index
	w.succeed("three")
	if seed := w.store.View().SecretByName("seed"); seed.Meta.Index < confirmed {
		t.Errorf("the round began at index %d, before the client had the value at %d", seed.Meta.Index, confirmed)
	}

	// A silent client delays a request, but not the two rounds of an eviction.
	refreshed(2)
	w.silence(app.NodeId)
	w.until("the client is absent", func(v *store.View) bool { return v.Task(app.Id).Absent() })
	w.request(&api.RoundOptions{})
	w.wantStatus("waits for tasks of app")
	w.request(&api.RoundOptions{Eviction: true})
	w.succeed("four")
	w.succeed("five")
	if r := w.rounds(); !r.Settled() || r.Open != 0 {
		t.Errorf("after two rounds of an eviction the rounds are %v, want none owed", r)
	}
}

func TestALostTaskDelaysTheNextSeedForTheTimeout(t *testing.T) {
	w := newRenewing(t)
	const timeout = 2 * time.Second
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Makes.TimeoutNs = int64(timeout) }))
	lost := w.placed("job")
	w.silence(lost.NodeId)
	w.until("the task is an orphan", func(v *store.View) bool { return v.Task(lost.Id).Past() })
	w.wantStatus("the task was lost: its node is down")
	since := w.store.View().Task(lost.Id).Meta.UpdatedNs
	w.request(&api.RoundOptions{})
	w.end(w.wantNext("seed@1"), api.TaskState_TASK_COMPLETE, "pw=one")
	w.request(&api.RoundOptions{})
	w.wantNext("pw@1 seed@2")
	if waited := time.Duration(w.rounds().BegunNs - since); waited < timeout {
		t.Errorf("the next seed came %s after the task was lost, want at least %s", waited, timeout)
	}
}

func TestAStolenSeedIsNotUsedAgain(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.RestartDelayNs = int64(time.Second) }))
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.wantNext("seed@1").NodeId, Force: true, Compromised: true})
	w.until("the round has failed", func(*store.View) bool { return w.rounds().Failures == 1 })
	w.wantNext("seed@2")
}

// The test builds the state that results if a node is removed at the very time of a request: the
// job seems to have had its rounds for that removal, but keeps a seed that the node had.
func TestARepeatedRoundDropsAStolenSeed(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec())
	task := w.wantNext("seed@1")
	w.end(task, api.TaskState_TASK_FAILED)
	w.resign()
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: task.NodeId, Force: true, Compromised: true})
	w.request(&api.RoundOptions{Eviction: true})
	storetest.Propose(t, w.store,
		&api.Operation{Of: &api.Operation_BeginRound{BeginRound: &api.BeginRound{ServiceId: task.ServiceId, Serial: w.rounds().Serial, Id: 7}}},
		&api.Operation{Of: &api.Operation_EndRound{EndRound: &api.EndRound{ServiceId: task.ServiceId, Id: 7, Failed: true}}})
	w.request(&api.RoundOptions{})
	w.lead()
	w.wantNext("seed@2")
}

// wantEviction wants two rounds of an eviction, and no further one.
func (w *renewing) wantEviction() {
	w.t.Helper()
	for _, value := range []string{"safe", "safer"} {
		t := w.placed("job")
		if !slices.Contains(t.Spec.Env, "WARDEN_ROUND=eviction") {
			w.t.Fatalf("the task's environment is %q, want a round of an eviction", t.Spec.Env)
		}
		wantText(w.t, "the stolen values", do[*api.StatusReply](w.t, w.Server, "Status", &api.StatusRequest{}).Stolen, "secret pw, stolen")
		w.end(t, api.TaskState_TASK_COMPLETE, "pw="+value)
	}
	status := do[*api.StatusReply](w.t, w.Server, "Status", &api.StatusRequest{})
	if r := w.rounds(); !r.Settled() || r.Open != 0 || strings.Contains(fmt.Sprint(status.Notes), "a secret of this job") {
		w.t.Errorf("the rounds are %v and the notes %q, want no further round and no theft", r, status.Notes)
	}
}

func TestAnEvictionWithoutRotateChangesTheNextRound(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.hostname==a"} }))
	w.succeed("one")
	reply := w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.follow().NodeId, Force: true, Compromised: true}).(*api.RemoveNodeReply)
	if !strings.Contains(reply.SecretsTodo, "--job --compromised") || !slices.Contains(reply.Todo, reply.SecretsTodo) {
		t.Errorf("the steps are %q, want one for the secrets of jobs", reply.Todo)
	}
	w.wantStatus("job job: a compromised node had a secret of this job")
	w.wantStatus("a thief can still use secret pw, stolen from b: run `wardenctl secret rotate --job --compromised pw`")
	w.request(&api.RoundOptions{})
	w.wantEviction()
	wantText(t, "the stolen values", do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Stolen, "!secret pw")
}

func TestAJobThatTakesOverAStolenSecretRunsTwice(t *testing.T) {
	w := newRenewing(t)
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "pw", Data: []byte("stolen")})
	w.create(makerSpec(func(s *api.ServiceSpec) {
		s.Task.Makes.Secrets, s.Task.Constraints = []string{"other"}, []string{"node.hostname==a"}
	}))
	w.end(w.placed("job"), api.TaskState_TASK_COMPLETE, "other=first")
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.follow().NodeId, Force: true, Compromised: true})
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "other", Job: &api.RoundOptions{Eviction: true}})
	for _, value := range []string{"other=one", "other=two"} {
		w.end(w.placed("job"), api.TaskState_TASK_COMPLETE, value)
	}
	_, err := call(t.Context(), w.Server, "RemoveSecret", &api.ReferenceRequest{Reference: "other@2"})
	wantError(t, "removing the previous version", err, warden.CodeInUse, "until the next round of job job")
	s := api.Clone(w.store.View().ServiceByName("job"))
	s.Spec.Task.Makes.Secrets = []string{"other", "pw"}
	w.must("dana", "UpdateService", &api.UpdateServiceRequest{Reference: "job", Version: s.Meta.Version, Spec: s.Spec})
	w.wantEviction()
	// A person supplied the stolen value, so it may belong to an account that the job does not
	// know.
	w.wantStatus("`wardenctl secret revoked pw`")
}

func TestAnEvictionDuringARoundDiscardsItsResult(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.hostname==a"} }))
	w.succeed("one")
	app := w.follow()
	w.request(&api.RoundOptions{})
	task := w.placed("job")
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: app.NodeId, Force: true, Compromised: true})
	w.end(task, api.TaskState_TASK_COMPLETE, "pw=two")
	w.wantValue("1 one")
	w.wantEviction()
}

func TestOnlyTheFirstRoundAfterARestoreSkipsTheWait(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.hostname==a"} }))
	w.succeed("one")
	w.follow()
	w.request(&api.RoundOptions{})
	w.succeed("two") // The client never confirms this value.
	request := &api.RequestRound{ServiceId: w.store.View().ServiceByName("job").Id, Cause: api.RoundCause_ROUND_CAUSE_RESTORE}
	eviction := &api.RequestRound{ServiceId: request.ServiceId, Cause: api.RoundCause_ROUND_CAUSE_EVICTION}
	// Both requests share one command. Otherwise a round could open between them and be replaced.
	storetest.Propose(t, w.store, &api.Operation{Of: &api.Operation_RequestRound{RequestRound: request}},
		&api.Operation{Of: &api.Operation_RequestRound{RequestRound: eviction}})
	task := w.placed("job")
	if !slices.Contains(task.Spec.Env, "WARDEN_ROUND=eviction") {
		t.Errorf("the task's environment is %q, want the eviction as the cause", task.Spec.Env)
	}
	w.end(task, api.TaskState_TASK_COMPLETE, "pw=three")
	w.wantStatus("its round waits for tasks of app")
}

// Two attempts must not run at once, so the next round waits until the node has stopped the task.
func TestAnEvictionsRoundWaitsForTheTaskOfTheRoundThatItReplaces(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec())
	w.succeed("one")
	request := &api.RequestRound{ServiceId: w.store.View().ServiceByName("job").Id, Cause: api.RoundCause_ROUND_CAUSE_RESTORE}
	storetest.Propose(t, w.store, &api.Operation{Of: &api.Operation_RequestRound{RequestRound: request}})
	replaced := w.placed("job")
	w.request(&api.RoundOptions{Eviction: true})
	w.until("the task is told to stop", func(v *store.View) bool { return v.Task(replaced.Id).DesiredState >= api.TaskState_TASK_SHUTDOWN })
	w.wantStatus("until no task of an earlier round can still be running")
	storetest.Propose(t, w.store, storetest.Report(replaced, api.TaskState_TASK_SHUTDOWN))
	if task := w.placed("job"); !slices.Contains(task.Spec.Env, "WARDEN_ROUND=eviction") {
		t.Errorf("the next task's environment is %q, want the eviction as the cause", task.Spec.Env)
	}
}

func TestARollbackDoesNotMixTheValuesOfTwoRounds(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Makes = &api.Making{Secrets: []string{"cert", "pw"}} }))
	w.end(w.placed("job"), api.TaskState_TASK_COMPLETE, "cert=one", "pw=one")
	w.create(&api.ServiceSpec{Name: "app", Replicas: 1, Update: &api.UpdatePolicy{MonitorNs: 1}, Task: &api.TaskSpec{Image: "host",
		Command: []string{"true"}, Zone: "pci", Secrets: []*api.SecretReference{{SecretName: "cert"}, {SecretName: "pw"}}}})
	storetest.Propose(t, w.store, storetest.Report(w.placed("app"), api.TaskState_TASK_RUNNING))
	w.request(&api.RoundOptions{})
	w.end(w.placed("job"), api.TaskState_TASK_COMPLETE, "cert=two", "pw=two")
	if got := w.store.View().ServiceByName("app").Fallback().GetSecretVersions(); !slices.Equal(got, []uint64{1, 1}) {
		t.Errorf("a rollback returns to the versions %v, want both values of the first round", got)
	}
}

func TestAJobMakesARegistryLogin(t *testing.T) {
	w := newRenewing(t)
	w.must("dana", "LogIn", &api.LogInRequest{Registry: "registry.example", User: "old", Data: []byte("x"), Zones: []string{"pci"}})
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Makes = &api.Making{Secrets: []string{"registry.example"}} }))
	w.end(w.wantNext(""), api.TaskState_TASK_COMPLETE, "registry.example=only a token")
	w.wantStatus("USER:PASSWORD")
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "registry.example", Job: &api.RoundOptions{}})
	w.end(w.placed("job"), api.TaskState_TASK_COMPLETE, "registry.example=AWS:token\n")
	if s := w.store.View().Login("registry.example"); s.Login.User != "AWS" || w.value(t, s.Id, 2) != "AWS:token" || s.Author != staffID("dana") {
		t.Errorf("the login is %v, want the new user and token, and the same author", s)
	}
}

func TestWhatCannotBeMade(t *testing.T) {
	w := newRenewing(t)
	value := []byte("value")
	for _, r := range []*api.CreateSecretRequest{
		{Name: "shared", Data: value, Zones: []string{"lab", "pci"}}, {Name: "open", Data: value}, {Name: "abroad", Data: value},
		{Name: "hidden", Data: value, Zones: []string{"default"}}, {Name: "typed", Data: value, Zones: []string{"pci"}},
		{Name: "template", Data: value, Zones: []string{"pci"}, TemplateDriver: "golang"},
		{Name: "timed", Generate: &api.SecretRecipe{}, Zones: []string{"pci"}, RotateEveryNs: int64(time.Hour)},
	} {
		w.must("ada", "CreateSecret", r)
	}
	user := func(name, zone string, secrets ...string) *api.CreateServiceRequest {
		spec := &api.ServiceSpec{Name: name, Task: &api.TaskSpec{Image: "host", Command: []string{"true"}, Zone: zone}}
		for _, secret := range secrets {
			spec.Task.Secrets = append(spec.Task.Secrets, &api.SecretReference{SecretName: secret})
		}
		return &api.CreateServiceRequest{Spec: spec}
	}
	w.must("ada", "CreateService", user("elsewhere", "lab", "abroad"))
	w.must("ada", "CreateService", user("admins", "pci", "typed", "open"))
	w.create(makerSpec())
	makes := func(names ...string) func(*api.ServiceSpec) {
		return func(s *api.ServiceSpec) { s.Task.Makes = &api.Making{Secrets: names} }
	}
	var many []string
	for i := range warden.MadeSecretsMax + 1 {
		many = append(many, fmt.Sprint("s", i))
	}
	for _, c := range []struct {
		who    string
		change func(*api.ServiceSpec)
		code   warden.Code
		text   string
	}{
		{"ada", makes("pw"), warden.CodeInUse, "already belongs to job job"},
		{"ada", makes("shared"), warden.CodeWrongZone, "limited to that zone"},
		{"ada", makes("abroad"), warden.CodeWrongZone, "service elsewhere uses secret abroad in zone lab"},
		{"ada", makes("template"), warden.CodeInvalid, "it is a template"},
		{"ada", makes("timed"), warden.CodeInvalid, "--rotate-every"},
		{"ada", makes("../x"), warden.CodeInvalid, "name"},
		{"ada", makes(many...), warden.CodeTooLarge, "33 secrets"},
		{"ada", func(s *api.ServiceSpec) { makes("new")(s); s.Task.Makes.Seed = "typed" }, warden.CodeInvalid, "would overwrite with a seed"},
		{"ada", func(s *api.ServiceSpec) { makes("new")(s); s.Task.Makes.Seed = "new" }, warden.CodeInvalid, "twice"},
		{"ada", func(s *api.ServiceSpec) { makes("new")(s); s.Replicas = 2 }, warden.CodeInvalid, "a single task"},
		{"ada", func(s *api.ServiceSpec) { makes("new")(s); s.Mode = 0 }, warden.CodeInvalid, "a single task"},
		{"ada", func(s *api.ServiceSpec) {
			makes("new")(s)
			s.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_TMPFS, Target: warden.NextDir}}
		}, warden.CodeInvalid, warden.NextDir},
		// A service that only an admin may change would get what the deployer's job writes.
		{"dana", makes("typed"), warden.CodeDenied, "service admins would get the new version"},
		{"dana", makes("hidden"), warden.CodeExists, ""},
		{"dana", makes("open"), warden.CodeDenied, "names no zone"},
		{"vic", makes("new"), warden.CodeDenied, ""},
	} {
		spec := makerSpec(c.change, func(s *api.ServiceSpec) { s.Name = "second" })
		_, err := callAs(t.Context(), w.Server, c.who, "CreateService", &api.CreateServiceRequest{Spec: spec})
		wantError(t, fmt.Sprintf("%s makes %v", c.who, spec.Task.Makes), err, c.code, c.text)
	}
	w.create(makerSpec(makes(many[1:]...), func(s *api.ServiceSpec) { s.Name = "most" }))
	adopted := w.must("ada", "CreateService", &api.CreateServiceRequest{Spec: makerSpec(makes("open"), func(s *api.ServiceSpec) { s.Name = "adopts" })})
	if zones := w.store.View().SecretByName("open").Zones; fmt.Sprint(zones) != "[pci]" || !strings.Contains(fmt.Sprint(adopted), "limited to zone pci") {
		t.Errorf("the adopted secret has the zones %q and the reply is %v, want zone pci and a warning", zones, adopted)
	}

	_, err := call(t.Context(), w.Server, "CreateService", user("early", "pci", "pw"))
	wantError(t, "using a secret before its first round", err, warden.CodeNotFound, "no value yet", "job job")
	w.succeed("one")
	_, err = call(t.Context(), w.Server, "RemoveSecret", &api.ReferenceRequest{Reference: "seed"})
	wantError(t, "removing the seed", err, warden.CodeInUse, "service job")
	_, err = call(t.Context(), w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "pw", Generate: &api.SecretRecipe{}})
	wantError(t, "generating a made secret", err, warden.CodeInvalid, "--job pw")
	_, err = call(t.Context(), w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "typed", Job: &api.RoundOptions{}})
	wantError(t, "a round without a job", err, warden.CodeInvalid, "no job makes")
	for _, who := range []string{"vic", "nobody"} {
		_, err = callAs(t.Context(), w.Server, who, "RotateSecret", &api.RotateSecretRequest{Reference: "pw", Job: &api.RoundOptions{}})
		wantError(t, who+" asks for a round", err, warden.CodeDenied)
	}
}

func TestAGeneratedSecretRotatesByItself(t *testing.T) {
	w := newRenewing(t)
	create := &api.CreateSecretRequest{Name: "pw", Generate: &api.SecretRecipe{Length: 40}, RotateEveryNs: int64(warden.RenewalPeriodMin) - 1}
	_, err := call(t.Context(), w.Server, "CreateSecret", create)
	wantError(t, "a short period", err, warden.CodeInvalid, "the period is")
	create.RotateEveryNs++
	w.must("dana", "CreateSecret", create)
	// The store takes a shorter period than a request may ask for.
	s := api.Clone(w.store.View().SecretByName("pw"))
	s.RotateEveryNs = int64(50 * time.Millisecond)
	storetest.Propose(t, w.store, store.Put(s, s.Meta.Version))
	w.until("the secret has a third version", func(v *store.View) bool { return v.Secret(s.Id).CurrentVersion >= 3 })
	w.resign()
	v := w.store.View()
	if age := v.SecretVersion(s.Id, 3).Meta.CreatedNs - v.SecretVersion(s.Id, 2).Meta.CreatedNs; age < s.RotateEveryNs || len(w.value(t, s.Id, 3)) != 40 {
		t.Errorf("version 3 came after %s, want a value of 40 characters after the period", time.Duration(age))
	}
	reply := w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "pw", Data: []byte("typed")}).(*api.RotateSecretReply)
	if !reply.Unscheduled || w.store.View().Secret(s.Id).RotateEveryNs != 0 {
		t.Errorf("a supplied value gives %v, want the end of the schedule", reply)
	}
}

func TestTheStatusNamesACertificateThatExpires(t *testing.T) {
	w := newRenewing(t)
	end := time.Now().Add(-time.Hour).Truncate(time.Second)
	value := "\xef\xbb\xbfa key comes first\n" + string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: expiringCertificate(t, end)}))
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "pw", Data: []byte(strings.ReplaceAll(value, "\n", "\r\n"))})
	if f := control.ClusterFacts(w.store.View(), time.Now()); f.SecretNotAfterNs != 0 {
		t.Errorf("an unused certificate counts in the facts: %v", f)
	}
	w.follow()
	w.wantStatus("secret pw: its certificate expired at " + warden.FormatTime(end))
	if f := control.ClusterFacts(w.store.View(), time.Now()); f.SecretNotAfterNs != end.UnixNano() {
		t.Errorf("the facts have the expiry %d, want %d", f.SecretNotAfterNs, end.UnixNano())
	}
}

func expiringCertificate(t *testing.T, end time.Time) []byte {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotBefore: end.Add(-time.Hour), NotAfter: end}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}
