package stack

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/deploy"
	"warden/store"
	"warden/test/guardtest"
)

const withMaker = `
services:
  app: {image: registry.test/app, secrets: [password]}
  cache: {image: registry.test/cache, networks: [other]}
  db: {image: registry.test/db}
  login:
    image: registry.test/db
    x-warden: {makes: password, seed: seed, every: 30d, makes_timeout: 1m}
networks: {other: {}}
secrets:
  password:
  seed: {labels: {a: b}}
`

// failRound opens a round of the job and lets it fail.
func (w *world) failRound(job string) {
	w.t.Helper()
	s := w.service(job)
	for _, o := range []*api.Operation{
		{Of: &api.Operation_BeginRound{BeginRound: &api.BeginRound{ServiceId: s.Id, Serial: s.Rounds.Serial, Id: 1}}},
		{Of: &api.Operation_EndRound{EndRound: &api.EndRound{ServiceId: s.Id, Id: 1, Failed: true}}},
	} {
		if _, err := w.store.Propose(w.t.Context(), store.NamedCommand("", store.System("renewal", ""), o)); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *world) rotate(secret, value string) {
	w.t.Helper()
	if _, err := w.client.RotateSecret(w.t.Context(), &api.RotateSecretRequest{Reference: "app_" + secret, Data: []byte(value), KnowsMakers: true}); err != nil {
		w.t.Fatal(err)
	}
}

func TestADeployWaitsAroundTheFirstRound(t *testing.T) {
	w := newWorld(t)
	var steps []string
	round := func() error { w.failRound("login"); return errors.New("the round has failed") }
	opt := Options{
		AwaitServices: func(_ context.Context, _ *Change, services []*Change) error {
			for _, s := range services {
				steps = append(steps, "await "+s.Name)
			}
			return nil
		},
		AwaitRound: func(_ context.Context, job *Change) error {
			steps = append(steps, "await a round of "+job.Name)
			return round()
		},
	}
	deploy := func() string {
		p := w.plan(withMaker, opt)
		steps = []string{problemsOf(p)}
		for _, err := range p.Apply(t.Context(), func(c *Change) { steps = append(steps, describe(c)) }) {
			steps = append(steps, err.Error())
		}
		return strings.TrimSpace(strings.Join(steps, "\n"))
	}
	same(t, "the first deploy", deploy(), `
create network app_default [default]
create network app_other [default]
create secret app_password [default]
create secret app_seed [default]
create service app_cache [default]
create service app_db [default]
await app_db
create service app_login [default]
await a round of app_login
the round has failed`)
	spec, seed := w.service("login").Spec, w.store.View().SecretByName("app_seed")
	if m := spec.Task.Makes; m.File("app_password") != "password" || m.File(m.Seed) != "seed" || m.Timeout() != time.Minute ||
		spec.Schedule.GetEveryNs() != int64(30*24*time.Hour) || spec.Task.Restart != api.RestartCondition_RESTART_NONE {
		t.Errorf("the job has the spec %v, want the settings of the file", spec)
	}
	if seed.CurrentVersion != 0 || seed.Labels["a"] != "b" {
		t.Errorf("the seed is %v, want a label and no value", seed)
	}

	round = func() error {
		if w.service("login").Rounds.Failing() {
			t.Error("the second deploy has not asked for a round")
		}
		w.rotate("password", "made")
		w.rotate("seed", "made")
		return nil
	}
	same(t, "the second deploy", deploy(), "await app_db\nawait a round of app_login\ncreate service app_app [default]")
	w.failRound("login")
	serial := w.service("login").Rounds.Serial
	if same(t, "the third deploy", deploy(), ""); w.service("login").Rounds.Serial != serial {
		t.Error("a deploy without a change has asked for a round")
	}
	if failed := Delete(t.Context(), w.client, "app", func(*Change) {}); failed != nil || len(w.store.View().Secrets()) > 0 {
		t.Errorf("Delete() = %v, and leaves the secrets %v", failed, w.store.View().Secrets())
	}
}

func TestASourceGivesOnlyTheFirstValue(t *testing.T) {
	for _, source := range []string{"environment: PASSWORD", "x-warden: {generate: true}"} {
		w := newWorld(t)
		const job = "services: {job: {image: registry.test/job, x-warden: {makes: [key]}}}\n"
		file := job + "secrets: {key: {" + source + "}}"
		w.deploy(job+"secrets: {key: }", Options{})
		same(t, "adding "+source, w.deploy(file, Options{}), "update secret app_key; value: changes, and becomes version 1")
		w.rotate("key", "made")
		same(t, "the problems", problemsOf(w.plan(file, Options{})), "")
		if _, err := w.client.RemoveService(t.Context(), &api.ReferenceRequest{Reference: "app_job"}); err != nil {
			t.Fatal(err)
		}
		same(t, "a deploy after the job's removal", w.deploy(file, Options{}), "create service app_job [default]")
	}
}

func TestSchedulesAndPeriodsChange(t *testing.T) {
	w := newWorld(t)
	file := func(job, secret string) string {
		return "services: {job: {image: registry.test/job, deploy: {mode: replicated-job}, x-warden: {" + job + "}}}\n" +
			"secrets: {key: {x-warden: {generate: true, " + secret + "}}}"
	}
	w.deploy(file("every: 1h", "rotate_every: 30d"), Options{})
	for _, c := range [][3]string{
		{"every: 60m", "rotate_every: 720h", ""},
		{"", "", ""},
		{"schedule: '@daily', time_zone: Europe/Berlin", "rotate_every: 7d", "update secret app_key; rotate_every: 30 days -> 7 days\n" +
			`update service app_job; every: 1h0m0s -> 0s; cron: "" -> @daily; time_zone: "" -> Europe/Berlin`},
		{"schedule: '@DAILY'", "rotate_every: 0", "update secret app_key; rotate_every: 7 days -> none"},
	} {
		same(t, "a deploy of "+c[0], w.deploy(file(c[0], c[1]), Options{}), c[2])
	}
	if w.deploy(file("every: 0", ""), Options{}); w.service("job").Rounds != nil {
		t.Error("the job has rounds after every: 0")
	}
}

func TestAMistakeInRoundsIsOneErrorWithItsKey(t *testing.T) {
	w := newWorld(t)
	for _, c := range [][3]string{
		{"x-warden: {every: 3M}", "", "x-warden.every [invalid] \"3M\" is not a duration"},
		{"x-warden: {every: 1ms}", "", "x-warden.every [invalid] the period is"},
		{"x-warden: {every: 1h, schedule: '@daily'}", "", "x-warden.every [invalid] contradicts"},
		{"x-warden: {schedule: '61 * * * *'}", "", "x-warden.schedule [invalid] the schedule"},
		{"x-warden: {schedule: '@daily', time_zone: Mars}", "", "x-warden.schedule [invalid] there is no time zone"},
		{"x-warden: {every: 1h}, deploy: {mode: global}", "", "x-warden.every [invalid] only a job"},
		{"x-warden: {makes: [key]}", "", "x-warden.makes[0] [invalid] \"key\" is not declared"},
		{"x-warden: {makes: [key], seed: key}", "key: ", "x-warden.seed [invalid] names the same secret"},
		{"x-warden: {seed: key}", "key: ", "x-warden.seed [invalid] only a job"},
		{"x-warden: {makes: [key]}, deploy: {replicas: 2}", "key: ", "deploy.replicas [invalid] only a job with a single task"},
		{"x-warden: {makes: [key]}, secrets: [key]", "key: ", "job.secrets[0] [invalid] secret app_key has no value yet"},
		{"x-warden: {makes: [key]}", "key: {external: true}", "secrets.key [not-found]"},
		{"x-warden: {makes: [key]}", "key: {x-warden: {zones: [pci]}}", "x-warden.makes [wrong-zone]"},
		{"x-warden: {makes: [key]}", "key: {template_driver: golang}", "key.template_driver [invalid] contradicts"},
		{"x-warden: {makes: [key], seed: s}", "key: , s: {environment: PASSWORD}", "s.environment [invalid] the first round"},
		{"x-warden: {makes: [key]}", "key: {x-warden: {generate: true, rotate_every: 1d}}", "rotate_every [invalid] contradicts"},
		{"", "key: {environment: PASSWORD, x-warden: {rotate_every: 1d}}", "rotate_every [invalid] only a generated"},
		{"", "key: {x-warden: {generate: true, rotate_every: 9999d}}", "rotate_every [invalid] the period is"},
	} {
		p := w.plan("services: {job: {image: registry.test/job, "+c[0]+"}}\nsecrets: {"+c[1]+"}", Options{})
		if !strings.Contains(problemsOf(p), c[2]) || Errors(p.Problems) != 1 {
			t.Errorf("the problems of {%s} and {%s} =\n%s\nwant one error with %q", c[0], c[1], problemsOf(p), c[2])
		}
	}
	same(t, "the problems of a cycle", problemsOf(w.plan(`services:
  a: {image: registry.test/job, secrets: [b], x-warden: {makes: [a]}}
  b: {image: registry.test/job, secrets: [a], x-warden: {makes: [b]}}
secrets: {a: , b: }`, Options{})), `
2 services.a.secrets[0] [invalid] secret app_b has no value yet, and its job app_b waits for this one
3 services.b.secrets[0] [invalid] secret app_a has no value yet, and its job app_a waits for this one`)
}

// signedZone is a guarded zone without values.
type signedZone struct{ charter *guard.Charter }

func (z signedZone) Charter() *guard.Charter        { return z.charter }
func (signedZone) Value(guard.Hash) ([]byte, error) { return nil, errors.New("the zone has no values") }

func TestAGuardedZoneRefusesRounds(t *testing.T) {
	const file = `services:
  app: {image: registry.test/app, secrets: [made, key]}
  maker: {image: registry.test/job, x-warden: {makes: [made]}}
  nightly: {image: registry.test/job, x-warden: {schedule: '@daily'}}
secrets:
  made:
  key: {x-warden: {generate: true, rotate_every: 30d}}`
	edit := deploy.New(signedZone{guardtest.New(t, "pci").Charter}, "")
	same(t, "the problems in a guarded zone", problemsOf(newWorld(t).plan(file, Options{Guarded: edit})), `
3 services.maker.x-warden.makes [wrong-zone] zone pci is guarded, so managers cannot let jobs make secrets there
4 services.nightly.x-warden.schedule [wrong-zone] zone pci is guarded, so managers cannot start jobs on a schedule there
7 secrets.key.x-warden.rotate_every [wrong-zone] zone pci is guarded, so managers cannot rotate secrets there`)
}

func TestOnlyAPlainSecretAwaitsAJob(t *testing.T) {
	w := newWorld(t)
	_, withValue := w.client.CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "a", AwaitsJob: true, Data: []byte("a")})
	_, config := w.client.CreateConfig(t.Context(), &api.CreateSecretRequest{Name: "a", AwaitsJob: true})
	if codeOf(withValue) != warden.CodeInvalid || codeOf(config) != warden.CodeInvalid {
		t.Errorf("CreateSecret() with a value = %v, and CreateConfig() = %v, want both invalid", withValue, config)
	}
}
