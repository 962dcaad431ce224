package dashboard

import (
	"encoding/pem"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/policy"
	"warden/store"
	"warden/store/storetest"
)

// maker creates a job with a seed that makes the secret "login" each hour.
func (w *world) maker() (id string) {
	spec := storetest.Service("changer", "default").Spec
	spec.Mode, spec.Replicas, spec.Schedule = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, 1, &api.Schedule{EveryNs: int64(time.Hour)}
	spec.Task.Makes, spec.Task.Restart = &api.Making{Secrets: []string{"login"}, Seed: "seed"}, api.RestartCondition_RESTART_NONE
	return must(w.admin().CreateService(w.t.Context(), &api.CreateServiceRequest{Spec: spec})).Id
}

// beginRound opens a round, and places its task on the node.
func (w *world) beginRound(id string, n *api.Node) *api.Task {
	serial := w.store.View().Service(id).Rounds.Serial
	w.propose(&api.Operation{Of: &api.Operation_BeginRound{BeginRound: &api.BeginRound{ServiceId: id, Serial: serial, Id: serial}}})
	v := w.store.View()
	task := storetest.Task(v.Service(id), 1)
	task.Spec = api.Resolve(v.Service(id).RoundSpec(v.SecretByName), func(id string) uint64 { return v.File(id).GetCurrentVersion() })
	w.propose(store.Put(task, 0))
	w.propose(store.Put(storetest.Placed(w.store.View().Task(task.Id), n.Id), 1))
	return w.store.View().Task(task.Id)
}

func (w *world) endRound(task *api.Task, failure string) {
	w.propose(&api.Operation{Of: &api.Operation_EndRound{EndRound: &api.EndRound{
		ServiceId: task.ServiceId, Id: task.Spec.Force, TaskId: task.Id, Failed: failure != "", Message: failure}}})
}

func (b *tab) secret(name string) secretRow {
	for _, row := range b.rows[tableSecrets] {
		if row.(secretRow).Name == name {
			return row.(secretRow)
		}
	}
	return secretRow{}
}

func (b *tab) problems() (rows []findingRow) {
	for _, row := range b.rows[tableFindings] {
		if row.(findingRow).Level == "unwell" {
			rows = append(rows, row.(findingRow))
		}
	}
	return rows
}

func TestFailedRoundStandsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := worker("a", "default")
		viewer, asViewer := operator("vera", policy.Viewer, "default")
		w := newWorld(t, n, viewer)
		admin, vera := w.open(root), w.open(asViewer)
		id := w.maker()
		task := w.beginRound(id, n)
		admin.after(idlePass)
		if row := admin.secret("login"); row.Job != id || row.Seed || row.Changed != 0 || !strings.HasSuffix(row.Step.Command, "rotate --job login") {
			t.Errorf("a secret without a value = %s, want its job, no age, and a step that starts a round", text(row))
		}
		if rounds := admin.service(id).Rounds; !admin.secret("seed").Seed || !rounds.Running || len(admin.problems()) > 0 {
			t.Errorf("while the task starts, the rounds = %s with the problems %s, want an open round and no problem",
				text(rounds), text(admin.problems()))
		}
		if admin.after(2 * time.Minute); len(admin.problems()) != 1 {
			t.Errorf("when the task has not started for minutes, the problems = %s, want one", text(admin.problems()))
		}

		task = api.Clone(task)
		task.Status = &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 3, Error: "it printed CANARY"}
		w.propose(store.Put(task, task.Meta.Version))
		admin.after(idlePass) // The end of a round has no event.
		w.endRound(task, "task changer.1 failed: it printed CANARY")
		for page, want := range map[*tab]string{admin: "task changer.1 failed: exit code 3", vera: "the details need the role deployer"} {
			page.after(idlePass)
			if rounds := page.service(id).Rounds; rounds.Failures != 1 || rounds.Why != want || rounds.Due == 0 {
				t.Errorf("after a failure, the rounds = %s, want the next attempt and the reason %q", text(rounds), want)
			}
			found := page.problems()
			if len(found) != 1 || found[0].Service != id || found[0].Text != "job changer: the last round has failed: "+want {
				t.Errorf("after a failure, the problems = %s, want one about the job with the reason %q", text(found), want)
			}
			if strings.Contains(page.wire, "CANARY") {
				t.Errorf("the page gets the output of a task: %s", page.wire)
			}
		}
	})
}

// No record changes when a round becomes due, and is held up.
func TestHeldRoundNamesItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := worker("a", "default")
		w := newWorld(t, n)
		ctx, admin := t.Context(), w.admin()
		must(admin.CreateSecret(ctx, &api.CreateSecretRequest{Name: "login", Data: []byte("one")}))
		spec := storetest.Service("web", "default", &api.SecretReference{SecretName: "login", Target: "login"}).Spec
		w.run(must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: spec})).Id, 1, n)
		must(admin.RotateSecret(ctx, &api.RotateSecretRequest{Reference: "login", Data: []byte("two"), KnowsMakers: true}))
		id := w.maker()
		task := w.beginRound(id, n)
		w.propose(storetest.Report(task, api.TaskState_TASK_COMPLETE))
		w.endRound(task, "")
		page := w.open(root)
		now := time.Now()
		want := roundsRow{Schedule: "every 1h0m0s", Succeeded: now.UnixMilli(), Due: now.Add(time.Hour).UnixMilli()}
		if got := page.service(id).Rounds; text(got) != text(want) || len(page.problems()) > 0 {
			t.Errorf("between two rounds, the job = %s with the problems %s, want %s and none", text(got), text(page.problems()), text(want))
		}
		page.after(time.Hour + 2*idlePass)
		if got := page.service(id).Rounds; text(got.HeldBy) != `["web"]` {
			t.Errorf("when the round is due, the job = %s, want it held up by web", text(got))
		}
	})
}

func TestSecretShowsItsPeriodAndItsCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		ctx, admin, now := t.Context(), w.admin(), time.Now()
		must(admin.CreateSecret(ctx, &api.CreateSecretRequest{Name: "key", Generate: &api.SecretRecipe{}, RotateEveryNs: int64(time.Hour)}))
		cert := storetest.WithWorkloadCA(t, storetest.Cluster(warden.NewID())).GetWorkloadCa().GetCert()
		value := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
		id := must(admin.CreateSecret(ctx, &api.CreateSecretRequest{Name: "site", Data: value})).Id
		page := w.open(root)
		if row := page.secret("key"); row.Every != "1h0m0s" || row.Due != now.Add(time.Hour).UnixMilli() {
			t.Errorf("a generated secret = %s, want a new value in an hour", text(row))
		}
		row, _ := page.rows[tableExpiries]["secret "+id].(expiryRow)
		if end := millis(clusterhealth.NotAfter(cert)); row.Secret != id || row.Expires != end || row.Warn == 0 || row.Warn >= end || row.Renews {
			t.Errorf("the certificate in a secret = %s, want a warning before its end at %d", text(row), end)
		}
	})
}
