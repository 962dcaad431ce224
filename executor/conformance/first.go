package conformance

import (
	"path"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// testFirst follows a program that is process 1 through its life: secrets, a volume, logs, health
// checks, adoption, a refresh with a signal, and the stop signal.
func testFirst(t *testing.T, s suite) {
	value := func(text string) []executor.SecretFile {
		return []executor.SecretFile{{Target: "key", Mode: 0o400, Data: sensitive.New([]byte(text)), Signal: "SIGHUP"}}
	}
	spec := s.under(taskspec.InitNever, `trap 'echo hup $(cat /run/secrets/key)' HUP; trap 'exit 7' USR1
		touch /data/file; echo $$ $(cat /run/secrets/key) $(cat /proc/1/comm) >/proc/1/fd/1; `+Idle)
	spec = mounting(spec, volume(s.newVolume(t), "/data"))
	spec.Secrets, spec.Container.StopSignal = value("well"), "SIGUSR1"
	spec.Health = shell(`setsid sleep 1000 & grep -q well /run/secrets/key`)
	spec.Health.Timeout = patience
	task, line := s.startFollowed(t, spec)
	if got := line(); got != "1 well sh" {
		t.Fatalf("the program said %q", got)
	}
	health(t, task, executor.HealthHealthy)
	adopted := s.adoptOnly(t)
	must(t, adopted.Refresh(t.Context(), value("ill"), nil))
	if got := line(); got != "hup ill" {
		t.Errorf("after a refresh, the program said %q", got)
	}
	if all := health(t, adopted, executor.HealthUnhealthy); !strings.HasSuffix(all[len(all)-1].Failure, "code 1") {
		t.Errorf("Health() told %v", all)
	}
	if err := adopted.Stop(t.Context(), patience); err != nil || wait(t, task).Code != 7 {
		t.Errorf("Stop() = %v, and the program ended with %+v", err, wait(t, task))
	}
}

// testFirstEnds checks that Start refuses a process 1 that cannot run, and that a process 1 dies
// at its memory limit.
func testFirstEnds(t *testing.T, s suite) {
	spec := s.under(taskspec.InitNever, "")
	spec.Command = []string{"warden-no-such-command"}
	s.refuses(t, "a missing program", spec, warden.CodeInvalid)
	s.leftNothing(t, "Start()", spec.TaskID)
	if !s.Memory {
		return
	}
	spec.Command, spec.LimitMemoryBytes = []string{"perl", "-e", "my $x = 'x' x (256 << 20)"}, 64<<20
	if exit := wait(t, s.start(t, spec)); exit.Signal != "SIGKILL" || !exit.OutOfMemory {
		t.Errorf("a process 1 over its memory limit ended with %+v", exit)
	}
}

// testInits checks that an entrypoint that is an init is process 1 in a new service, and only
// there. The init's child gets the signals of a refresh and of Stop.
func testInits(t *testing.T, s suite) {
	for _, c := range []struct {
		program string
		edition uint32
		want    string
	}{{"/usr/bin/tini", warden.FirstEdition, "first"}, {"/usr/bin/dumb-init", warden.FirstEdition, "first"}, {"/usr/bin/dumb-init", 0, "later"}} {
		spec := s.under("", `trap 'echo hup' HUP; trap 'exit 7' TERM; test $PPID = 1 && echo first || echo later; `+Idle)
		spec.Container.Edition, spec.Container.Entrypoint = c.edition, []string{c.program, "--"}
		if s.OwnFiles {
			spec = mounting(spec, bind(c.program, c.program, c.program))
		}
		spec.Secrets = []executor.SecretFile{{Target: "key", Mode: 0o400, Data: sensitive.New([]byte("old")), Signal: "SIGHUP"}}
		task, line := s.startFollowed(t, spec)
		name := path.Base(c.program)
		if got := line(); got != c.want {
			t.Errorf("%s in edition %d: its child said %q, want %q", name, c.edition, got, c.want)
		}
		spec.Secrets[0].Data = sensitive.New([]byte("new"))
		if err := task.Refresh(t.Context(), spec.Secrets, nil); err != nil {
			t.Fatalf("%s: Refresh() = %v", name, err)
		}
		// the shell may report its killed sleep first
		for got := line(); got != "hup"; got = line() {
			if got == "" {
				t.Fatalf("%s: its child got no signal", name)
			}
		}
		if err := task.Stop(t.Context(), patience); err != nil || wait(t, task).Code != 7 {
			t.Errorf("%s: Stop() = %v, and the task ended with %+v", name, err, wait(t, task))
		}
	}
}

// testFirstKillsAll checks a process 1 that shuts down as s6 does. Commands still run after it has
// sent SIGTERM to all processes, and its exit code counts after it has killed them all.
func testFirstKillsAll(t *testing.T, s suite) {
	spec := s.under(taskspec.InitNever, "")
	spec.Command = []string{"perl", "-e", `$| = 1; $$ == 1 or die; $SIG{TERM} = sub { kill KILL => -1; 1 while wait > 0; exit 5 }; kill $_ => -1 for qw(TERM HUP QUIT); print "told\n"; sleep 1 while 1`}
	task := s.startReady(t, spec)
	if exit, out, _ := execute(t, task, script("echo here")); exit.Code != 0 || out != "here\n" {
		t.Errorf("Exec() = %+v, output %q", exit, out)
	}
	if err := task.Stop(t.Context(), patience); err != nil || wait(t, task).Code != 5 {
		t.Errorf("Stop() = %v, and the program ended with %+v", err, wait(t, task))
	}
}

// testOutputOfInit checks that a program can write to /proc/1/fd/1 at once, even without
// capabilities. Under strict confinement, Warden's init is closed to the program.
func testOutputOfInit(t *testing.T, s suite) {
	if !s.OwnFiles {
		if got := s.run(t, s.under("", "ls /proc/1/fd 2>/dev/null || echo closed")); got != "closed\n" {
			t.Errorf("a strict program printed %q", got)
		}
		return
	}
	for _, change := range []func(*taskspec.Container){
		func(*taskspec.Container) {},
		func(c *taskspec.Container) { c.CapabilityDrop = []string{"ALL"} },
	} {
		spec := s.under("", "echo x >/proc/1/fd/1")
		change(&spec.Container)
		if got := s.run(t, spec); got != "x\n" {
			t.Errorf("%+v: the program printed %q", spec.Container, got)
		}
	}
}

// testControllingTerminal checks that a task's terminal is the controlling terminal of its program.
func testControllingTerminal(t *testing.T, s suite) {
	for _, init := range []string{taskspec.InitAlways, taskspec.InitNever} {
		// Fields 5 and 8 of the file are the process group and the terminal's foreground group.
		spec := s.under(init, `set -- $(cat /proc/$$/stat); test $5 = $8 && echo foreground >/dev/tty`)
		spec.Container.TTY = true
		if got := s.run(t, spec); strings.TrimSpace(got) != "foreground" {
			t.Errorf("init %s: the program printed %q", init, got)
		}
	}
}

// testStopWithSIGPIPE checks a stop signal that Warden's init cannot simply forward, because init
// gets that signal whenever a command closes its input.
func testStopWithSIGPIPE(t *testing.T, s suite) {
	for _, init := range []string{taskspec.InitAlways, taskspec.InitNever} {
		spec := s.under(init, `trap 'exit 7' PIPE; trap 'exit 1' TERM; echo ready; `+Idle)
		spec.Container.StopSignal = "SIGPIPE"
		task := s.startReady(t, spec)
		if err := task.Stop(t.Context(), patience); err != nil || wait(t, task).Code != 7 {
			t.Errorf("init %s: Stop() = %v, and the program ended with %+v", init, err, wait(t, task))
		}
	}
}
