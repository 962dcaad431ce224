package conformance

import (
	"context"
	"strings"
	"testing"
	"time"

	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// shell returns a health check that runs a script at short intervals.
func shell(script string) taskspec.Health {
	return taskspec.Health{Test: []string{taskspec.HealthShell, script}, Interval: 50 * time.Millisecond, StartInterval: 20 * time.Millisecond, Retries: 2}
}

// scriptTimeout is the timeout of a health check whose script must do some work before it hangs. A
// busy machine can take seconds to start the script.
const scriptTimeout = 10 * time.Second

// health collects the health reports of a task until one has the state last.
func health(t *testing.T, task executor.Task, last executor.HealthState) (all []executor.Health) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	err := task.Health(ctx, func(h executor.Health) {
		if all = append(all, h); h.State == last {
			cancel()
		}
	})
	if err != nil || len(all) == 0 || all[len(all)-1].State != last {
		out, errs := output(t, task)
		t.Fatalf("Health() = %v, %v, want %v at last\n%s%s", all, err, last, out, errs)
	}
	return all
}

// surroundings is a script that prints the ids, environment, privileges, namespaces and limits of
// its process on one line.
const surroundings = `echo $(perl -MCwd -e 'print "$< $> $( $) ", getcwd, " ", join " ", map { "$_=$ENV{$_}" } grep { !/^(_|PWD|SHLVL|OLDPWD|KEY)$/ } sort keys %ENV') \
	$(umask) $(grep -E '^(Cap|NoNewPrivs|Seccomp|Sig[BI])' /proc/self/status) $(perl -e 'print join " ", map { readlink "/proc/self/ns/$_" } qw(cgroup ipc mnt net pid user uts)') \
	$(cat /proc/self/cgroup) $(ulimit -n) $(ulimit -c)`

// testHealth checks that a health check has the same surroundings and privileges as the program.
func testHealth(t *testing.T, s suite) {
	spec := s.spec("(" + surroundings + ") > /tmp/program; exec sleep 1000")
	spec.Env = []string{"GREETING=a b=c"}
	s.checksAlike(t, spec)
}

func (s suite) checksAlike(t *testing.T, spec executor.Spec) {
	t.Helper()
	// The check waits for the program, because a failure on a slow machine would add a report.
	spec.Health = shell("until test -s /tmp/program; do sleep 0.05; done; (" + surroundings + ") > /tmp/check; perl -e 'local $/; open A, \"/tmp/program\"; open B, \"/tmp/check\"; exit(<A> ne <B>)' || { cat /tmp/program /tmp/check; exit 3; }")
	spec.Health.Timeout, spec.Health.Retries = patience, 20
	all := health(t, s.start(t, spec), executor.HealthHealthy)
	if len(all) != 2 || all[0] != (executor.Health{State: executor.HealthStarting}) {
		t.Errorf("Health() told %v", all)
	}
}

// Health runs only the health check case for ordinary confinement.
func Health(t *testing.T, e executor.Executor, h Host) { testHealthOrdinary(t, suite{h, e}) }

// testHealthOrdinary is like testHealth, for programs that have capabilities or run as another
// user.
func testHealthOrdinary(t *testing.T, s suite) {
	for name, change := range map[string]func(*taskspec.Container){
		"root": func(*taskspec.Container) {},
		"a user": func(c *taskspec.Container) {
			c.User, c.Groups = "1:8", []string{"4321"}
		},
		"root in groups":  func(c *taskspec.Container) { c.User, c.Groups = "0:8", []string{"4321"} },
		"one capability":  func(c *taskspec.Container) { c.CapabilityDrop, c.CapabilityAdd = []string{"ALL"}, []string{"CHOWN"} },
		"no capabilities": func(c *taskspec.Container) { c.CapabilityDrop = []string{"ALL"} },
		"limits": func(c *taskspec.Container) {
			c.Ulimits = []taskspec.Ulimit{{Name: "nofile", Soft: 200, Hard: 300}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			spec := s.ordinary(s.Image, "/bin/sh", "-c", "("+surroundings+") > /tmp/program; exec sleep 1000")
			change(&spec.Container)
			s.checksAlike(t, spec)
		})
	}
}

// testHealthFails checks that too many consecutive failures make a task unhealthy. The reported
// failure contains the check's last output, without terminal control sequences.
func testHealthFails(t *testing.T, s suite) {
	for name, c := range map[string]struct {
		check taskspec.Health
		want  string
	}{
		"a code":       {shell(`printf 'connecting\r\033[31mno\tdatabase\033[0m\a\n' >&2; exit 3`), "the health check ended with code 3: connecting no database"},
		"a signal":     {shell("kill -KILL $$"), "the health check was ended by SIGKILL"},
		"no program":   {taskspec.Health{Test: []string{taskspec.HealthCommand, "warden-no-such-command", "$HOME"}}, `the health check could not run: "warden-no-such-command": `},
		"no shell":     {taskspec.Health{Test: []string{taskspec.HealthCommand, "cat", "$HOME x"}}, "the health check ended with code 1: cat: '$HOME x': No such file or directory"},
		"much to say":  {shell(`perl -e 'print "x" x 3000000, " the end\n"'; exit 1`), "xxx the end"},
		"without end":  {shell(`while :; do echo y; done`), "the health check took longer than 200ms"},
		"last words":   {shell(`echo waiting; exec sleep 1000`), "the health check took longer than 10s: waiting"},
		"all the time": {shell(`exec sleep 1000`), "the health check took longer than 200ms"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := s.spec("exec sleep 1000")
			spec.Health = c.check
			spec.Health.Interval, spec.Health.StartInterval, spec.Health.Retries = 20*time.Millisecond, 20*time.Millisecond, 2
			spec.Health.Timeout = patience
			switch {
			case strings.Contains(c.want, "longer than 200ms"):
				spec.Health.Timeout = 200 * time.Millisecond
			case strings.Contains(c.want, "longer than 10s"):
				spec.Health.Timeout, spec.Health.Retries = scriptTimeout, 1
			}
			all := health(t, s.start(t, spec), executor.HealthUnhealthy)
			if got := all[len(all)-1].Failure; !strings.Contains(got, c.want) || len(got) > 600 {
				t.Errorf("Failure = %q, want %q in it", got, c.want)
			}
		})
	}
}

// testHealthLeavesNothing checks that all processes of a health check end at its timeout, even
// those that left its session.
func testHealthLeavesNothing(t *testing.T, s suite) {
	spec := s.spec("exec sleep 1000")
	// The second check searches for processes of the first, which have a unique argument.
	spec.Health = shell(`if test -e /tmp/again; then ! grep -lsa 'stray[1]' /proc/[0-9]*/cmdline; exit; fi
			n=1; touch /tmp/again
			for i in 1 2 3; do
				perl -e '$0 = "x"; sleep 1000' stray$n &
				setsid sh -c "setsid perl -e 'sleep 1000' stray$n & setsid perl -e 'close STDOUT; close STDERR; sleep 1000' stray$n &" &
			done
			perl -e 'select undef, undef, undef, 0.2'; exec sleep 1000`)
	spec.Health.Timeout, spec.Health.Retries = scriptTimeout, 2
	health(t, s.start(t, spec), executor.HealthHealthy)
}

// testHealthAdopt checks that a restarted daemon knows a task's health at once and continues the
// checks. A task without a health check reports no health.
func testHealthAdopt(t *testing.T, s suite) {
	state := func(text string) []executor.SecretFile {
		return []executor.SecretFile{{Target: "state", Mode: 0o400, Data: sensitive.New([]byte(text))}}
	}
	spec := s.spec("exec sleep 1000")
	spec.Secrets = state("well")
	spec.Health = shell("grep -q well /run/secrets/state")
	checked, unchecked := s.start(t, spec), s.start(t, s.spec("exec sleep 1000"))
	health(t, checked, executor.HealthHealthy)
	tasks, err := adopt(t, s.Reopen(t, s.e))
	if err != nil || len(tasks) != 2 {
		t.Fatalf("Adopt() = %v, %v", tasks, err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, task := range tasks {
		var known []executor.Health
		if err := task.Health(ended, func(h executor.Health) { known = append(known, h) }); err != nil {
			t.Errorf("Health() of an adopted task = %v", err)
		}
		if task.ID() == unchecked.ID() {
			if err := task.Health(t.Context(), nil); err != nil || len(known) != 0 {
				t.Errorf("Health() of a task without a health check = %v, %v", known, err)
			}
			continue
		}
		if len(known) != 1 || known[0].State != executor.HealthHealthy {
			t.Errorf("an adopted task was known as %v, want healthy", known)
		}
		must(t, task.Refresh(t.Context(), state("ill"), nil))
		health(t, task, executor.HealthUnhealthy)
	}
}
