// Package conformance is the test suite that every executor must pass. It checks the promises of
// executor.Executor with real tasks.
//
// The suite does not know how an executor works, and learns about the host from Host. Its tasks are
// shell scripts, so an image needs /bin/sh, coreutils, findutils, grep, util-linux and perl-base,
// which every Debian system has. The tests of an executor call Run and add their own cases. The
// suite needs root.
package conformance

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// Host describes the executor under test and the machine.
type Host struct {
	Image   string // an image that has a shell
	NoImage string // a name that certainly belongs to no image
	// Reopen returns a new executor on the state of e, as a daemon would open after a crash.
	Reopen func(t *testing.T, e executor.Executor) executor.Executor
	// Paths returns files and directories of the host that must never hold a secret, the executor's
	// state among them.
	Paths func(e executor.Executor) []string
	// Stored fails the test if an engine shows or stores the canary for the running task.
	// It is nil if the executor has no engine.
	Stored func(t *testing.T, taskID, canary string)
	// Residue lists the directories, cgroups, containers and mounts that a task left on this host.
	Residue func(t *testing.T, e executor.Executor, taskID string) []string
	// OwnFiles is true if the image has its own files. Otherwise tasks see the host's files, some
	// of them hidden and the rest mounted with nosuid.
	OwnFiles bool
	IDs      bool // whether a secret can belong to a uid other than the task's
	Memory   bool // whether this machine enforces memory limits
	Pids     int  // maximum number of processes in a task; 0 if not enforced
	OwnNetns bool // whether a task that names no network gets its own network namespace
	// Bridgeless is true if the executor refuses a task that names no network.
	Bridgeless bool
	// Named returns the executor's name for an image of Images. It is nil if the names are the
	// same.
	Named func(t *testing.T, image string) string
	// Only limits the suite to the cases with these names. If it is nil, all cases run.
	Only []string
}

// Run runs the cases of the suite in parallel. open returns an executor with its own state, which
// lives until t ends.
func Run(t *testing.T, open func(t *testing.T) executor.Executor, h Host) {
	if os.Geteuid() != 0 {
		t.Skip("executors need root")
	}
	// Parallel tests cannot use t.Setenv, so the variable stays set until the process ends.
	must(t, os.Setenv(daemonVar, "of the daemon"))
	runCases(t, open, h, []testCase{
		{"Exit", testExit}, {"Refusals", testRefusals}, {"Wait", testWait}, {"Stop", testStop}, {"StopKillsAll", testStopKillsAll},
		{"StopSooner", testStopSooner}, {"OwnGrace", testOwnGrace}, {"Reaps", testReaps}, {"Environment", testEnvironment}, {"Logs", testLogs}, {"LogsByPath", testLogsByPath}, {"LogsExact", testLogsExact}, {"LogsSince", testLogsSince}, {"LogsFollow", testLogsFollow},
		{"LogLimits", testLogLimits}, {"LogsSlowSubscriber", testLogsSlowSubscriber},
		{"LogsBounded", testLogsBounded}, {"Secrets", testSecrets}, {"SecretsNowhereElse", testSecretsNowhereElse},
		{"SecretsOfOthers", testSecretsOfOthers}, {"Configs", testConfigs}, {"Refresh", testRefresh},
		{"SecretsBesideVarRun", testSecretsBesideVarRun}, {"HostSys", testHostSys},
		{"SecretPaths", testSecretPaths}, {"SecretPathsRefused", testSecretPathsRefused}, {"FolderOwners", testFolderOwners}, {"Shares", testShares},
		{"Identity", testIdentity}, {"IdentityRenewals", testIdentityRenewals}, {"IdentityRefusals", testIdentityRefusals},
		{"Reload", testReload}, {"Reads", testReads},
		{"SecretEnv", testSecretEnv}, {"SecretEnvRefusals", testSecretEnvRefusals},
		{"Next", testNext}, {"NextRefusals", testNextRefusals}, {"NextLost", testNextLost},
		{"Health", testHealth}, {"HealthFails", testHealthFails}, {"HealthLeavesNothing", testHealthLeavesNothing}, {"HealthAdopt", testHealthAdopt},
		{"Volumes", testVolumes}, {"MountOverSecrets", testMountOverSecrets}, {"VolumeFill", testVolumeFill},
		{"UnownedVolume", testUnownedVolume},
		{"EmptyFolder", testEmptyFolder}, {"VolumeOwners", testVolumeOwners}, {"BindMounts", testBindMounts},
		{"Socket", testSocket}, {"Tmpfs", testTmpfs}, {"Isolation", testIsolation}, {"SystemCalls", testSystemCalls},
		{"LimitsVisible", testLimitsVisible}, {"MemoryLimit", testMemoryLimit}, {"PidsLimit", testPidsLimit}, {"Adopt", testAdopt}, {"Remove", testRemove}, {"Many", testMany},
		{"NetworkHost", testNetworkHost}, {"NetworkNone", testNetworkNone}, {"NetworkOwn", testNetworkOwn}, {"NetworkFails", testNetworkFails},
		{"Usage", testUsage}, {"UsageNetwork", testUsageNetwork},
	})
}

// testCase is a case of the suite, with the name of its subtest.
type testCase struct {
	name string
	test func(*testing.T, suite)
}

// runCases runs the cases in parallel, each with an executor of its own.
func runCases(t *testing.T, open func(t *testing.T) executor.Executor, h Host, cases []testCase) {
	for _, name := range h.Only {
		if !slices.ContainsFunc(cases, func(c testCase) bool { return c.name == name }) {
			t.Errorf("the suite has no case %s", name)
		}
	}
	for _, c := range cases {
		if h.Only != nil && !slices.Contains(h.Only, c.name) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.test(t, suite{Host: h, e: open(t)})
		})
	}
}

// must ends the test if err is not nil.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patience is how long a task may take to end or to write its next line, on the slowest host that
// runs the suite.
const patience = 5 * time.Minute

// daemonVar is an environment variable of the test process that no task may inherit.
const daemonVar = "WARDEN_CANARY"

// Idle is a shell command that never ends and uses no CPU. A trap runs as soon as its signal
// arrives, because signals interrupt the shell's wait.
const Idle = "while :; do sleep 1000 & wait $!; done"

// suite holds the executor of one case and provides helper methods.
type suite struct {
	Host
	e executor.Executor
}

func (s suite) spec(script string) executor.Spec {
	network := ""
	if s.Bridgeless {
		network = taskspec.NetworkNone
	}
	return executor.Spec{TaskID: warden.NewID(), ServiceName: "conformance", Program: taskspec.Program{Image: s.Image, Command: []string{"/bin/sh", "-c", script}, Network: network}}
}

// secret returns a secret file and its value, which is random so that no search finds it by chance.
func secret(target string) (executor.SecretFile, string) {
	canary := "canary-" + warden.NewID()
	return executor.SecretFile{Target: target, Mode: 0o400, Data: sensitive.New([]byte(canary))}, canary
}

// start starts a task that is removed at the end of the test.
func (s suite) start(t *testing.T, spec executor.Spec) executor.Task {
	t.Helper()
	task, err := s.e.Start(t.Context(), spec)
	if err != nil {
		t.Fatalf("Start(%q) = %v (hint: %s)", spec.Command, err, warden.HintOf(err))
	}
	t.Cleanup(func() { // t.Context is canceled before cleanups run
		if err := task.Remove(context.Background()); err != nil {
			t.Errorf("Remove() = %v", err)
		}
		s.leftNothing(t, "Remove()", task.ID())
	})
	return task
}

// startFollowed starts a task. line returns the next line of its log.
func (s suite) startFollowed(t *testing.T, spec executor.Spec) (task executor.Task, line func() string) {
	t.Helper()
	task = s.start(t, spec)
	line, _ = follow(t, task, -1)
	return task, line
}

// startReady starts a task and waits for its first line.
func (s suite) startReady(t *testing.T, spec executor.Spec) executor.Task {
	t.Helper()
	task, line := s.startFollowed(t, spec)
	line()
	return task
}

// succeeds runs a task to its end and expects exit code 0.
func (s suite) succeeds(t *testing.T, spec executor.Spec) executor.Task {
	t.Helper()
	task := s.start(t, spec)
	if exit := wait(t, task); exit.Code != 0 {
		out, errs := output(t, task)
		t.Errorf("ended with %+v\n%s%s", exit, out, errs)
	}
	return task
}

// finish runs a task to its end.
func (s suite) finish(t *testing.T, spec executor.Spec) executor.Task {
	t.Helper()
	task := s.start(t, spec)
	wait(t, task)
	return task
}

// refuses expects that Start fails with the code.
func (s suite) refuses(t *testing.T, what string, spec executor.Spec, code warden.Code) {
	t.Helper()
	if _, err := s.e.Start(t.Context(), spec); warden.CodeOf(err) != code {
		t.Errorf("Start(%s) = %v, want code %s", what, err, code)
	}
}

// leftNothing expects that a call has left nothing of the task on this host.
func (s suite) leftNothing(t *testing.T, call, taskID string) {
	t.Helper()
	if left := s.Residue(t, s.e, taskID); len(left) > 0 {
		t.Errorf("%s left %q", call, left)
	}
}

// adoptOnly returns the executor's only task as a restarted daemon has it.
func (s suite) adoptOnly(t *testing.T) executor.Task {
	t.Helper()
	tasks, err := adopt(t, s.Reopen(t, s.e))
	if err != nil || len(tasks) != 1 {
		t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
	}
	return tasks[0]
}

// readopt returns the task as a restarted daemon has it.
func (s suite) readopt(t *testing.T, task executor.Task) executor.Task {
	t.Helper()
	tasks, err := adopt(t, s.Reopen(t, s.e))
	i := slices.IndexFunc(tasks, func(adopted executor.Task) bool { return adopted.ID() == task.ID() })
	if i < 0 {
		t.Fatalf("Adopt() = %d other tasks, %v", len(tasks), err)
	}
	return tasks[i]
}

// adopt returns the tasks that a reopened executor adopts, and stops them at the end of the test.
//
// Unlike after a real restart, the first executor is still alive. Both executors record how a task
// ended, so the second must have finished writing before the first removes the task's folder.
func adopt(t *testing.T, e executor.Executor) ([]executor.Task, error) {
	tasks, err := e.Adopt(t.Context())
	t.Cleanup(func() {
		for _, task := range tasks {
			if err := task.Stop(context.Background(), 0); err != nil {
				t.Errorf("Stop() of an adopted task = %v", err)
			}
		}
	})
	return tasks, err
}

func wait(t *testing.T, task executor.Task) executor.Exit {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	exit, err := task.Wait(ctx)
	if err != nil {
		t.Fatalf("Wait() = %v", err)
	}
	if exit.At.IsZero() || time.Since(exit.At) > time.Hour {
		t.Errorf("Wait().At = %v", exit.At)
	}
	return exit
}

// output returns all lines of the task's log.
func output(t *testing.T, task executor.Task) (stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	err := task.Logs(t.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error {
		w := &out
		if l.Stderr {
			w = &errs
		}
		fmt.Fprintf(w, "%s\n", l.Data)
		return nil
	})
	if err != nil {
		t.Fatalf("Logs() = %v", err)
	}
	return out.String(), errs.String()
}

// sh runs a script to its end, expects exit code 0, and returns the standard output.
func (s suite) sh(t *testing.T, script string, secrets ...executor.SecretFile) string {
	t.Helper()
	spec := s.spec(script)
	spec.Secrets = secrets
	task := s.start(t, spec)
	exit := wait(t, task)
	stdout, stderr := output(t, task)
	if exit.Code != 0 || exit.Error != "" {
		t.Errorf("script ended with %+v\nstdout: %s\nstderr: %s\nscript: %s", exit, stdout, stderr, script)
	}
	return stdout
}

// follow calls Logs with Follow in the background. line returns the next line, and end returns the
// result of Logs.
func follow(t *testing.T, task executor.Task, tail int64) (line func() string, end func() error) {
	lines, done := make(chan string, 1), make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	go func() { // ends when the log ends or ctx is done
		err := task.Logs(ctx, executor.LogOptions{Follow: true, Tail: tail}, func(l executor.Line) error {
			select {
			case lines <- string(bytes.Clone(l.Data)):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		close(lines)
		done <- err
	}()
	return func() string { return <-lines }, func() error { return <-done }
}
