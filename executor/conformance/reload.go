package conformance

import (
	"strconv"
	"strings"
	"testing"

	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// reloads calls Reload, and compares the result with want.
func reloads(t *testing.T, task executor.Task, command []string, want executor.ReloadFailure) {
	t.Helper()
	got, err := as[executor.Reloader](t, task).Reload(t.Context(), command)
	if err != nil || got != want {
		t.Fatalf("Reload(%q) = %+v, %v, want %+v", command, got, err, want)
	}
}

// testReload checks when a run of the reload command is due, and how a run can fail.
func testReload(t *testing.T, s suite) {
	s.needsIdentities(t)
	file := executor.SecretFile{Target: "password", Mode: 0o400, Data: sensitive.New([]byte("p0\n")), Signal: executor.SignalReload}
	spec := identify(t, s.spec(Idle))
	spec.Secrets, spec.Env = []executor.SecretFile{file}, []string{"LOG=/tmp/runs"}
	task := s.start(t, spec)
	var success executor.ReloadFailure
	note := []string{taskspec.HealthShell, "cat /run/identity/svid.pem /run/secrets/password >>$LOG"}
	runs := func(want string) {
		t.Helper()
		reloads(t, task, note, success)
		says(t, task, "touch $LOG; cat $LOG; rm $LOG", want)
	}
	runs("") // No run is due at the start.

	tokens := numbered(0)
	tokens.Tokens = map[string]string{"vault": "token"}
	must(t, as[executor.Identified](t, task).RenewIdentity(t.Context(), tokens, executor.SignalReload))
	runs("")

	renew(t, as[executor.Identified](t, task), 1, executor.SignalReload)
	reloads(t, task, []string{taskspec.HealthShell, `seq 100000; printf '\033[1mno\nway'; exit 3`},
		executor.ReloadFailure{Reason: "exit code 3", Output: "…" + endOfNumbers(" no way")})
	reloads(t, task, []string{taskspec.HealthCommand, "absent"},
		executor.ReloadFailure{Reason: "exit code 127", Output: `"absent": the task does not have this program or its interpreter`})
	task = s.readopt(t, task)
	if got := as[executor.Reloader](t, task).LastReload(t.Context()); got.Reason != "exit code 127" {
		t.Errorf("LastReload() after a restart = %+v, want the last failure", got)
	}
	runs("s1 p0")
	runs("")
	if got := as[executor.Reloader](t, task).LastReload(t.Context()); got != success {
		t.Errorf("LastReload() after a success = %+v, want no failure", got)
	}

	file.Data = sensitive.New([]byte("p1\n"))
	must(t, task.Refresh(t.Context(), []executor.SecretFile{file}, nil))
	task = s.readopt(t, task)
	runs("s1 p1")

	// Files that arrive during a run do not wait for it, and make another run due.
	renew(t, as[executor.Identified](t, task), 2, executor.SignalReload)
	ended := make(chan error, 1)
	go func() {
		_, err := as[executor.Reloader](t, task).Reload(t.Context(),
			[]string{taskspec.HealthShell, "touch /tmp/began; until grep -q s3 /run/identity/svid.pem; do sleep 0.05; done"})
		ended <- err
	}()
	says(t, task, "until test -e /tmp/began; do sleep 0.05; done", "")
	renew(t, as[executor.Identified](t, task), 3, executor.SignalReload)
	must(t, <-ended)
	runs("s3 p1")
}

// endOfNumbers returns the last 400 bytes of the numbers up to 100,000, followed by end.
func endOfNumbers(end string) string {
	var all strings.Builder
	for n := 99_900; n <= 100_000; n++ {
		all.WriteString(" " + strconv.Itoa(n))
	}
	all.WriteString(end)
	return all.String()[all.Len()-400:]
}

// OwnShell is the shell that ReloadInOwnShell expects in h.Image.
var OwnShell = []string{"/usr/bin/env", "KIND=own", "/bin/sh", "-c"}

// ReloadInOwnShell checks that a reload command uses the image's shell, also after a restart of the
// daemon. It calls started when the task runs, so that the caller can fill the node's disk.
func ReloadInOwnShell(t *testing.T, e executor.Executor, h Host, started func()) {
	s := suite{Host: h, e: e}
	task := s.readopt(t, s.start(t, identify(t, s.spec(Idle))))
	started()
	renew(t, as[executor.Identified](t, task), 1, executor.SignalReload)
	reloads(t, task, []string{taskspec.HealthShell, "echo $KIND; exit 1"}, executor.ReloadFailure{Reason: "exit code 1", Output: "own"})
	reloads(t, task, []string{taskspec.HealthCommand, "true"}, executor.ReloadFailure{})
}
