package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/convergence"
	"warden/dockerspec"
	"warden/stack/compose"
)

// ordered deploys the stack "app" as a deploy that waits, and returns its changes and waits. The
// deploy fails when it waits for the state that failing names.
func (w *world) ordered(yaml, failing string, opt Options) string {
	w.t.Helper()
	var lines []string
	errWait := errors.New("the wait has failed")
	opt.AwaitDependencies = func(_ context.Context, all []Dependency) error {
		for _, d := range all {
			lines = append(lines, fmt.Sprintf("until %s%s", d, map[bool]string{false: ", if possible"}[d.Required]))
		}
		if slices.ContainsFunc(all, func(d Dependency) bool { return d.String() == failing }) {
			return errWait
		}
		return nil
	}
	p := w.plan(yaml, opt)
	for _, err := range p.Apply(w.t.Context(), func(c *Change) {
		if c.Kind == api.Kind_KIND_SERVICE {
			text, _, _ := strings.Cut(describe(c), ";")
			lines = append(lines, strings.TrimSuffix(text, " [default]"))
		}
	}) {
		if err != errWait {
			w.t.Fatalf("Apply() = %v with the problems\n%s", err, problemsOf(p))
		}
	}
	return strings.NewReplacer("service ", "", "app_", "").Replace(strings.Join(lines, "; "))
}

const (
	afterMigration = "depends_on: {migrate: {condition: service_completed_successfully}}"
	migrated       = "app_migrate has completed"
)

// release returns a file with a migration and two services, which have these images.
func release(migrate, web, worker string) string {
	const file = "services: {migrate: {image: %s}, web: {image: %s, %[4]s}, worker: {image: %[3]s, %[4]s}}"
	return fmt.Sprintf(file, migrate, web, worker, afterMigration)
}

func TestAnImpliedJobRunsOnceForEachChange(t *testing.T) {
	w := newWorld(t)
	const runs = "update migrate (new tasks); until migrate has completed"
	for _, step := range []struct{ name, file, failing, want string }{
		{"the first deploy", release("a", "a", "a"), "", "create migrate; until migrate has completed; create web; create worker"},
		{"no change", release("a", "a", "a"), "", ""},
		{"a change of the job", release("b", "a", "a"), "", "update migrate (new tasks)"},
		{"a change of web", release("b", "b", "a"), "", runs + "; update web (new tasks)"},
		{"a change of the worker", release("b", "b", "b"), "", runs + "; update worker (new tasks)"},
		{"an interrupted deploy", release("b", "c", "c"), migrated, runs},
		{"a part of its rest", release("b", "c", "b"), "", "until migrate has completed; update web (new tasks)"},
		{"its rest", release("b", "c", "c"), "", "until migrate has completed; update worker (new tasks)"},
		{"the next release", release("b", "d", "c"), "", runs + "; update web (new tasks)"},
		{"a job without dependants", "services: {migrate: {image: b}}", "", ""},
	} {
		same(t, step.name, w.ordered(step.file, step.failing, Options{}), step.want)
	}
}

// An older wardenctl has deployed the file without the labels of implied jobs.
func TestTheLabelAloneRunsNoJob(t *testing.T) {
	w := newWorld(t)
	file := `services: {migrate: {image: a, restart: "no"}, seed: {image: a, restart: "no", ` + afterMigration + "}, " +
		"web: {image: a, " + strings.Replace(afterMigration, "migrate", "seed", 1) + "}}"
	w.deploy(strings.ReplaceAll(file, "completed_successfully", "started"), Options{})
	same(t, "the unchanged file", w.ordered(file, "", Options{}), "update migrate; until migrate has completed; update seed")
}

func TestAJobThatWasRolledBackHasItsFailedTask(t *testing.T) {
	failed := line("s", "failed", api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_FAILED, "")
	failed.Current = new(false)
	service := watched("s", &api.UpdateStatus{State: api.UpdateState_UPDATE_ROLLED_BACK, Index: 11, Message: "exit code 3"})
	w := NewDependencyWatch([]Dependency{{&Change{Action: Update, ID: "s"}, compose.Completed, true}}, 10)
	w.Look([]*api.Service{service}, []*api.Line{running("s"), failed}, time.Unix(1000, 0))
	if got := w.Services[0]; got.Verdict != convergence.RolledBack || got.Failed.GetId() != "failed" {
		t.Errorf("Look() = %q with the failed task %q, want a rollback and its cause", got.Verdict, got.Failed.GetId())
	}
}

func TestWhichServicesBecomeJobs(t *testing.T) {
	for keys, want := range map[string]string{
		"":                    "replicated-job none true",
		`restart: "no"`:       "replicated-job none true",
		"restart: on-failure": "replicated-job on-failure true",
		"deploy: {restart_policy: {condition: none}}": "replicated-job none true",
		"deploy: {restart_policy: {max_attempts: 3}}": "replicated any false",
		"restart: always":                                  "replicated any false",
		"deploy: {mode: replicated-job}":                   "replicated-job on-failure false",
		`restart: "no", deploy: {mode: global}`:            "global none false",
		"x-warden: {identity_files: {on_change: restart}}": "replicated any false",
	} {
		p := newWorld(t).plan("services: {migrate: {image: a, "+keys+"}, web: {image: a, "+afterMigration+"}}", Options{})
		spec := p.services[0].spec
		same(t, keys, fmt.Sprint(spec.Mode.Word(), " ", spec.Task.Restart.Word(), " ", spec.IsImpliedJob()), want)
		if warns := strings.Contains(problemsOf(p), "is restarted whenever it ends"); warns != strings.Contains(want, "any") {
			t.Errorf("with %s, the problems are\n%s", keys, problemsOf(p))
		}
	}
}

func TestAnImpliedJobIgnoresTheHealthCheckOfItsImage(t *testing.T) {
	w := newWorld(t)
	w.deploy(release("a", "a", "a"), Options{})
	for name, want := range map[string]string{"migrate": "[NONE]", "web": "<nil>"} {
		got := "<nil>"
		if check := dockerspec.FormatServiceSpec(w.service(name).Spec, false).TaskTemplate.ContainerSpec.Healthcheck; check != nil {
			got = fmt.Sprint(check.Test)
		}
		same(t, "the health check of "+name, got, want)
	}
}

func TestAnExplicitJobRunsOnlyIfItChanges(t *testing.T) {
	w := newWorld(t)
	const job = "a, deploy: {mode: replicated-job}"
	w.ordered(release(job, "a", "a"), "", Options{})
	same(t, "a change of web", w.ordered(release(job, "b", "a"), "", Options{}), "until migrate has completed; update web (new tasks)")
}

func TestAServiceThatRestartsKeepsDoingSo(t *testing.T) {
	w := newWorld(t)
	w.deploy("services: {migrate: {image: a}}", Options{})
	same(t, "the deploy", w.ordered(release("a", "a", "a"), "", Options{}), "until migrate has started; create web; create worker")
}

func TestOrderOfDependencies(t *testing.T) {
	jobs := "migrate: {image: a}, seed: {image: a, " + afterMigration + "}, "
	afterSeed := strings.Replace(afterMigration, "migrate", "seed", 1)
	for name, c := range map[string]struct{ before, file, want, problem string }{
		"a chain": {file: "a: {image: a, depends_on: [b]}, b: {image: a, depends_on: {c: {condition: service_healthy}}}, c: {image: a}",
			want: "create c; until c is healthy; create b; until b has started; create a"},
		"a required and an optional wait": {
			file: "a: {image: a, depends_on: {c: {required: false}, d: {required: false}}}, " +
				"b: {image: a, depends_on: [c]}, c: {image: a}, d: {image: a}",
			want: "create c; create d; until d has started, if possible; until c has started; create a; create b"},
		"through an unchanged service": {before: "b: {image: a}",
			file: "a: {image: a, depends_on: [b]}, b: {image: a, depends_on: [c]}, c: {image: a}",
			want: "create c; until c has started; until b has started; create a"},
		"a chain of jobs": {
			before: jobs + "web: {image: a, " + afterSeed + "}",
			file:   jobs + "web: {image: b, " + afterSeed + "}",
			want: "update migrate (new tasks); until migrate has completed; " +
				"update seed (new tasks); until seed has completed; update web (new tasks)"},
		"a circle": {file: "a: {image: a, depends_on: [b]}, b: {image: a, depends_on: [c, d]}, " +
			"c: {image: a, depends_on: [a]}, d: {image: a, depends_on: [d]}",
			want: "create a; create c; create d; until d has started; create b", problem: "app_a waits for this service in turn"},
		"a circle through a port": {before: `a: {image: a, ports: ["80:80"]}`,
			file: `a: {image: a, depends_on: [b]}, b: {image: a, ports: ["80:80"]}`,
			want: "update a; create b", problem: "app_b waits for this service in turn"},
		"a profile that is off": {file: "a: {image: a, depends_on: [b]}, b: {image: a, profiles: [debug]}",
			want: "create a", problem: "the profile of that service is off"},
	} {
		w, file := newWorld(t), "services: {"+c.file+"}"
		if c.before != "" {
			w.deploy("services: {"+c.before+"}", Options{})
		}
		if got := problemsOf(w.plan(file, Options{})); !strings.Contains(got, c.problem) || (got == "") != (c.problem == "") {
			t.Errorf("with %s, the problems are\n%s\nwant %q", name, got, c.problem)
		}
		same(t, name, w.ordered(file, "", Options{}), c.want)
	}
}

// A new config does not reach the old release before the migration has completed. If the job needs
// the config too, web is pinned. Otherwise the config keeps its version until then.
func TestNewVersionsWaitForTheJob(t *testing.T) {
	const uses, reloads = "a, configs: [c]", "a, configs: [{source: c, x-warden: {on_change: none}}]"
	for name, c := range map[string]struct{ migrate, web, stopped string }{
		"only web":          {"a", uses, "version 1, pin 0"},
		"only web in place": {"a", reloads, "version 1, pin 0"},
		"both":              {uses, uses, "version 2, pin 1"},
	} {
		w := newWorld(t)
		file := func(content string) string {
			return release(c.migrate, c.web, "a") + "\nconfigs: {c: {content: " + content + "}}"
		}
		state := func() string {
			r := w.service("web").Spec.Task.Configs[0]
			return fmt.Sprintf("version %d, pin %d", w.store.View().Config(r.SecretId).CurrentVersion, r.Version)
		}
		w.ordered(file("one"), "", Options{})
		same(t, name+": the stopped deploy", w.ordered(file("two"), migrated, Options{}),
			"update migrate (new tasks); until migrate has completed")
		same(t, name+": the config then", state(), c.stopped)
		if got := w.ordered(file("two"), "", Options{}); c.web == uses {
			same(t, name+": the repeated deploy", got, "until migrate has completed; update web (new tasks)")
		}
		same(t, name+": the config afterwards", state(), "version 2, pin 0")
		for _, content := range []string{"three", "four"} {
			if got := w.deploy(file(content), Options{}); !strings.Contains(got, "runs again: app_web changes") {
				t.Errorf("%s: a detached deploy = %s, want another run of the job", name, got)
			}
		}
	}
	w, file := newWorld(t), release(uses, reloads, "a")+"\nconfigs: {c: {content: one}}"
	w.deploy(file, Options{})
	waits := Options{AwaitDependencies: func(context.Context, []Dependency) error { return nil }}
	p := w.plan(strings.Replace(file, "content: one", "content: two", 1), waits)
	if !strings.Contains(problemsOf(p), "in place before their dependencies are met") {
		t.Errorf("the problems are\n%s\nwant a warning about the early version", problemsOf(p))
	}
}

func TestPruningWaitsForTheJob(t *testing.T) {
	w := newWorld(t)
	w.deploy("services: {old: {image: a}, db: {image: a, volumes: [data:/data]}}\nvolumes: {data: }", Options{})
	file := "services: {postgres: {image: a, volumes: [data:/data]}, " +
		"migrate: {image: a}, web: {image: a, " + afterMigration + "}}\nvolumes: {data: }"
	same(t, "the stopped deploy", w.ordered(file, migrated, Options{Prune: true}),
		"remove db; create migrate; create postgres; until migrate has completed")
	same(t, "the repeated deploy", w.ordered(file, "", Options{Prune: true}), "until migrate has completed; remove old; create web")
}

func TestConditions(t *testing.T) {
	const wanted = api.TaskState_TASK_RUNNING
	task := func(state api.TaskState, health api.Health) *api.Line {
		l := line("s", "s1", wanted, state, "")
		l.Object.GetTask().Status.Health = health
		return l
	}
	old := task(api.TaskState_TASK_COMPLETE, 0)
	old.Current = new(false)
	unstarted := task(api.TaskState_TASK_FAILED, 0)
	unstarted.Object.GetTask().Status.Message = "could not be started"
	for name, c := range map[string]struct {
		task                        *api.Line
		started, healthy, completed convergence.Verdict
	}{
		"a pull":           {task: task(api.TaskState_TASK_PREPARING, 0)},
		"an earlier run":   {task: old},
		"a pending check":  {task: task(api.TaskState_TASK_STARTING, api.Health_HEALTH_STARTING), started: convergence.Converged},
		"a healthy task":   {task(wanted, api.Health_HEALTH_HEALTHY), convergence.Converged, convergence.Converged, convergence.UnderWay},
		"a completed task": {task(api.TaskState_TASK_COMPLETE, 0), convergence.Converged, convergence.Converged, convergence.Converged},
		"a failed task":    {task(api.TaskState_TASK_FAILED, 0), convergence.Converged, convergence.Ended, convergence.Ended},
		"a missing image":  {unstarted, convergence.Ended, convergence.Ended, convergence.Ended},
		"a rejected task":  {task(api.TaskState_TASK_REJECTED, 0), convergence.Ended, convergence.Ended, convergence.Ended},
	} {
		service, change := watched("s", nil), &Change{Action: Update, ID: "s"}
		service.Spec.Task.Restart = api.RestartCondition_RESTART_NONE
		all := []Dependency{{change, compose.Started, true}, {change, compose.Healthy, true}, {change, compose.Completed, true}}
		w := NewDependencyWatch(all, 10)
		end := time.Unix(5000, 0)
		for _, now := range []time.Time{time.Unix(1000, 0), end} {
			w.Look([]*api.Service{service}, []*api.Line{c.task}, now)
		}
		for i, want := range []convergence.Verdict{c.started, c.healthy, c.completed} {
			if got := w.Services[i]; got.Verdict != want {
				t.Errorf("with %s, the verdict on %s is %q, want %q", name, got.until, got.Verdict, want)
			}
		}
		if name == "a healthy task" && w.LastProgress().Before(end) {
			t.Errorf("LastProgress() = %v while the job runs, want %v", w.LastProgress(), end)
		}
	}
}
