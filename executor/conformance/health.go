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

// shell returns a health check by a script that is run often.
func shell(script string) taskspec.Health {
	return taskspec.Health{Test: []string{taskspec.HealthShell, script}, Interval: 50 * time.Millisecond, StartInterval: 20 * time.Millisecond, Retries: 2}
}

// health returns what the checks of a task say, until they say last.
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

// surroundings is what a program finds around it, on one line.
const surroundings = `echo $(perl -MCwd -e 'print "$< $> $( $) ", getcwd, " ", join " ", map { "$_=$ENV{$_}" } grep { !/^(_|PWD|SHLVL|OLDPWD|KEY)$/ } sort keys %ENV') \
	$(umask) $(grep -E '^(Cap|NoNewPrivs|Seccomp|Sig[BI])' /proc/self/status) $(perl -e 'print join " ", map { readlink "/proc/self/ns/$_" } qw(cgroup ipc mnt net pid user uts)') \
	$(cat /proc/self/cgroup) $(ulimit -n) $(ulimit -c)`

// testHealth: a check finds what the program finds, and has no other rights.
func testHealth(t *testing.T, s suite) {
	spec := s.spec("(" + surroundings + ") > /tmp/program; exec sleep 1000")
	spec.Env = []string{"GREETING=a b=c"}
	s.checksAlike(t, spec)
}

func (s suite) checksAlike(t *testing.T, spec executor.Spec) {
	t.Helper()
	spec.Health = shell("test -s /tmp/program || exit 1; (" + surroundings + ") > /tmp/check; perl -e 'local $/; open A, \"/tmp/program\"; open B, \"/tmp/check\"; exit(<A> ne <B>)' || { cat /tmp/program /tmp/check; exit 3; }")
	spec.Health.Retries = 20
	all := health(t, s.start(t, spec), executor.HealthHealthy)
	if len(all) != 2 || all[0] != (executor.Health{State: executor.HealthStarting}) {
		t.Errorf("Health() told %v", all)
	}
}

// Health runs the part of the suite about health checks with ordinary confinement.
func Health(t *testing.T, e executor.Executor, h Host) { testHealthOrdinary(t, suite{h, e}) }

// testHealthOrdinary: the same for images whose programs have rights, or change to a user of their own.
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

// testHealthFails: too many failures in a row make a task unhealthy, with the last words of the check, in which no terminal finds an order.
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
		"without end":  {shell(`while :; do echo y; done`), "the health check took longer than 200ms: "},
		"all the time": {shell(`exec sleep 1000`), "the health check took longer than 200ms"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := s.spec("exec sleep 1000")
			spec.Health = c.check
			spec.Health.Interval, spec.Health.StartInterval, spec.Health.Retries = 20*time.Millisecond, 20*time.Millisecond, 2
			spec.Health.Timeout = 200 * time.Millisecond
			if name == "much to say" {
				spec.Health.Timeout = patience
			}
			all := health(t, s.start(t, spec), executor.HealthUnhealthy)
			if got := all[len(all)-1].Failure; !strings.Contains(got, c.want) || len(got) > 600 {
				t.Errorf("Failure = %q, want %q in it", got, c.want)
			}
		})
	}
}

// testHealthLeavesNothing: what a check has started ends with it, also what has left its session, and whether it took too long or not.
func testHealthLeavesNothing(t *testing.T, s suite) {
	for _, end := range []string{"exec sleep 1000", "exit 1"} {
		spec := s.spec("exec sleep 1000")
		// The second check looks for what the first has left: programs by the name that only they have.
		spec.Health = shell(`if test -e /tmp/again; then ! grep -lsa 'stray[1]' /proc/[0-9]*/cmdline; exit; fi
			n=1; touch /tmp/again
			for i in 1 2 3; do
				perl -e '$0 = "x"; sleep 1000' stray$n &
				setsid sh -c "setsid perl -e 'sleep 1000' stray$n & setsid perl -e 'close STDOUT; close STDERR; sleep 1000' stray$n &" &
			done
			perl -e 'select undef, undef, undef, 0.2'; ` + end)
		spec.Health.Timeout, spec.Health.Retries = 2*time.Second, 2
		health(t, s.start(t, spec), executor.HealthHealthy)
	}
}

// testHealthAdopt: the next daemon knows the health of a task at once, and goes on with the checks. A task without one has none.
func testHealthAdopt(t *testing.T, s suite) {
	state := func(text string) []executor.SecretFile {
		return []executor.SecretFile{{Target: "state", Mode: 0o400, Data: sensitive.New([]byte(text))}}
	}
	spec := s.spec("exec sleep 1000")
	spec.Secrets = state("well")
	spec.Health = shell("grep -q well /run/secrets/state")
	checked, unchecked := s.start(t, spec), s.start(t, s.spec("exec sleep 1000"))
	health(t, checked, executor.HealthHealthy)
	tasks, err := s.Reopen(t, s.e).Adopt(t.Context())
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
		if err := task.Refresh(t.Context(), state("ill"), nil); err != nil {
			t.Fatal(err)
		}
		health(t, task, executor.HealthUnhealthy)
	}
}
