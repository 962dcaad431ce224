package conformance

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// RunProcesses runs the cases for process 1, and for executor.Execer, Copier and ProcessLister, in
// parallel. If h.OwnFiles is true, the tasks have ordinary confinement. This machine must have
// Debian's tini and dumb-init.
func RunProcesses(t *testing.T, open func(t *testing.T) executor.Executor, h Host) {
	runCases(t, open, h, []testCase{
		{"Exec", func(t *testing.T, s suite) { testExec(t, s, taskspec.InitAlways) }},
		{"ExecBesideFirst", func(t *testing.T, s suite) { testExec(t, s, taskspec.InitNever) }},
		{"Copy", func(t *testing.T, s suite) { testCopy(t, s, taskspec.InitAlways) }},
		{"CopyBesideFirst", func(t *testing.T, s suite) { testCopy(t, s, taskspec.InitNever) }},
		{"ExecAtTheLimit", testExecAtTheLimit}, {"First", testFirst}, {"FirstEnds", testFirstEnds}, {"Inits", testInits},
		{"FirstKillsAll", testFirstKillsAll}, {"OutputOfInit", testOutputOfInit}, {"ControllingTerminal", testControllingTerminal},
		{"StopWithSIGPIPE", testStopWithSIGPIPE},
		{"Leftovers", func(t *testing.T, s suite) { testLeftovers(t, s, taskspec.InitAlways) }},
		{"LeftoversBesideFirst", func(t *testing.T, s suite) { testLeftovers(t, s, taskspec.InitNever) }},
	})
}

// under returns a spec that runs a script with the given choice of process 1.
func (s suite) under(init, script string) executor.Spec {
	spec := s.spec(script)
	if s.OwnFiles {
		spec = s.ordinary(s.Image, spec.Command...)
	}
	spec.Container.Init, spec.Container.Edition = init, warden.FirstEdition
	return spec
}

func script(text string) executor.Command {
	return executor.Command{Args: []string{"sh", "-c", text}}
}

// execute runs a command to its end.
func execute(t *testing.T, task executor.Task, c executor.Command) (exit executor.Exit, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var out, errs bytes.Buffer
	c.Stdout, c.Stderr = &out, &errs
	exit, err := as[executor.Execer](t, task).Exec(ctx, c)
	if err != nil {
		_, log := output(t, task)
		t.Fatalf("Exec(%q) = %v\n%s", c.Args, err, log)
	}
	return exit, out.String(), errs.String()
}

// dialogue is a command that runs in the background.
type dialogue struct {
	input  io.WriteCloser
	output *bufio.Reader
	cancel func()
	end    func() (executor.Exit, error) // waits for the result of Exec
}

func converse(t *testing.T, task executor.Task, c executor.Command) dialogue {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	stdin, input := io.Pipe()
	output, stdout := io.Pipe()
	c.Stdin, c.Stdout = stdin, stdout
	var exit executor.Exit
	var err error
	e, done := as[executor.Execer](t, task), make(chan struct{})
	go func() { // ends with the command
		defer close(done)
		exit, err = e.Exec(ctx, c)
		stdout.Close()
		stdin.Close()
	}()
	t.Cleanup(func() {
		cancel()
		output.Close()
		<-done
	})
	return dialogue{input, bufio.NewReader(output), cancel, func() (executor.Exit, error) {
		_, _ = io.Copy(io.Discard, output)
		<-done
		return exit, err
	}}
}

func (d dialogue) line() string {
	line, _ := d.output.ReadString('\n')
	return strings.TrimSpace(line)
}

// testExec checks commands in one task, whose health check runs all the while.
func testExec(t *testing.T, s suite, init string) {
	const rights = surroundings + ` $(cat /proc/self/oom_score_adj)`
	spec := s.under(init, rights+"; trap 'exit 3' TERM; "+Idle)
	spec.Env, spec.Health = []string{"GREETING=a b=c"}, shell("echo >>/tmp/checks")
	spec.Health.Timeout, spec.Health.Interval = patience, 200*time.Millisecond
	spec.Container.Ulimits = []taskspec.Ulimit{{Name: "nofile", Soft: 200, Hard: 300}}
	if s.OwnFiles && init == taskspec.InitAlways {
		spec.Container.User, spec.Container.Groups = "1:8", []string{"4321"}
	}
	file, canary := secret("password")
	spec.Secrets = []executor.SecretFile{file}
	task, line := s.startFollowed(t, spec)
	want := line() + "\n"
	if _, got, errs := execute(t, task, script(rights)); got != want {
		t.Errorf("a command has the surroundings\n%s%swant those of the program:\n%s", got, errs, want)
	}

	big := strings.Repeat("0123456789abcde\n", 1<<16)
	for name, c := range map[string]struct {
		command        executor.Command
		code           int
		stdout, stderr string
	}{
		"output and code": {script("cat /run/secrets/password -; echo no >/dev/stderr; exit 7"), 7, canary, "no\n"},
		"a signal":        {script("kill -TERM $$"), 143, "", ""},
		"input":           {executor.Command{Args: []string{"cat"}, Stdin: strings.NewReader(big)}, 0, big, ""},
		"unread input":    {executor.Command{Args: []string{"sh", "-c", "exec <&-; sleep 0.05"}, Stdin: strings.NewReader(big)}, 0, "", ""},
		"settings":        {executor.Command{Args: []string{"./sh", "-c", "echo $GREETING $MORE $PWD"}, Env: []string{"GREETING=x", "MORE=y"}, Workdir: "/usr/bin"}, 0, "x y /usr/bin\n", ""},
		"no other files":  {script("ls /proc/$$/fd; true"), 0, "0\n1\n2\n", ""},
		"a leftover":      {script("sleep 1000 & echo left"), 0, "left\n", ""},
		"no program":      {executor.Command{Args: []string{"warden-no-such-command"}}, 127, "", ""},
		"no folder":       {executor.Command{Args: []string{"true"}, Workdir: "/warden-no-such-folder"}, 126, "", ""},
		"end of a terminal's input": {executor.Command{Args: []string{"sh", "-c", "cat >/dev/null"}, Stdin: strings.NewReader("a"), Terminal: &executor.TerminalSize{}},
			0, "a", ""},
	} {
		exit, stdout, stderr := execute(t, task, c.command)
		if neverRan := c.code == 126 || c.code == 127; exit.Code != c.code || stdout != c.stdout || stderr != c.stderr || neverRan != (exit.Error != "") {
			t.Errorf("%s: Exec() = %+v, output %.100q, errors %.100q; want code %d, %.100q, %q", name, exit, stdout, stderr, c.code, c.stdout, c.stderr)
		}
	}

	// Two commands outlast the sweeps of several health checks.
	sizes := make(chan executor.TerminalSize, 1)
	c := script(`size() { perl -e 'ioctl STDIN, 0x5413, $s = "x" x 8; print join(" ", unpack "SS", $s), "\n"'; }
		trap size WINCH; echo $TERM $(size) >/dev/tty; ` + Idle)
	c.Terminal, c.Resize = &executor.TerminalSize{Rows: 24, Columns: 80}, sizes
	terminal, sleeper := converse(t, task, c), converse(t, task, script("sleep 1000 & echo $$ $!; wait"))
	pids := sleeper.line()
	if got := terminal.line(); got != "xterm 24 80" {
		t.Errorf("a command with a terminal said %q", got)
	}
	checks, stopChecks := context.WithCancel(t.Context())
	checked := make(chan error)
	go func() { checked <- task.Health(checks, func(executor.Health) {}) }()
	execute(t, task, script(`touch /tmp/checks; until test $(wc -l </tmp/checks) -ge 2; do sleep 0.1; done`))
	stopChecks()
	if err := <-checked; err != nil {
		t.Errorf("Health() = %v", err)
	}
	sizes <- executor.TerminalSize{Rows: 50, Columns: 132}
	if got := terminal.line(); got != "50 132" {
		t.Errorf("after a resize, the command said %q", got)
	}
	_, _ = io.WriteString(terminal.input, "\x03")
	if exit, err := terminal.end(); err != nil || exit.Signal != "SIGINT" {
		t.Errorf("after Ctrl-C, Exec() = %+v, %v", exit, err)
	}
	sleeper.cancel()
	if _, err := sleeper.end(); !errors.Is(err, context.Canceled) {
		t.Errorf("Exec() with a canceled context = %v", err)
	}

	adopted := s.adoptOnly(t)
	last := converse(t, adopted, script("for p in "+pids+"; do while grep -qs sleeping /proc/$p/status; do sleep 0.05; done; done; "+
		"echo killed; exec sleep 1000"))
	if got := last.line(); got != "killed" {
		t.Errorf("the processes of a canceled command live on: %q", got)
	}
	if err := task.Stop(t.Context(), patience); err != nil || wait(t, task).Code != 3 {
		t.Errorf("Stop() = %v, and the program ended with %+v", err, wait(t, task))
	}
	if exit, err := last.end(); err != nil || exit.Signal != "SIGKILL" {
		t.Errorf("Exec() while the task ends = %+v, %v", exit, err)
	}
	if _, err := as[executor.Execer](t, task).Exec(t.Context(), script("true")); warden.CodeOf(err) != warden.CodeConflict {
		t.Errorf("Exec() in a task that has ended = %v, want code %s", err, warden.CodeConflict)
	}
}

// testExecAtTheLimit checks that a command counts towards the task's limit on processes, and that
// the attempt to run one does not harm a task that has reached this limit.
func testExecAtTheLimit(t *testing.T, s suite) {
	if s.Pids == 0 {
		t.Skip("no writable pids cgroup on this machine")
	}
	for _, init := range []string{taskspec.InitAlways, taskspec.InitNever} {
		spec := s.under(init, "")
		spec.LimitPids = 48
		spec.Command = []string{"perl", "-e", `$| = 1; $SIG{TERM} = sub { exit 3 }; while (defined($p = fork)) { $p or sleep 1000, exit } print "full\n"; sleep 1000`}
		task := s.startReady(t, spec)
		for range 10 {
			if exit, _, _ := execute(t, task, script("true")); exit.Code != 126 || !strings.Contains(exit.Error, "limit on processes") {
				t.Fatalf("init %s: Exec() in a full task = %+v", init, exit)
			}
		}
		if err := task.Stop(t.Context(), patience); err != nil || wait(t, task).Code != 3 {
			t.Errorf("init %s: Stop() = %v, and the program ended with %+v", init, err, wait(t, task))
		}
	}
}
