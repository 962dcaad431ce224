package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// TestReloadAcrossARestart follows a program with a reload command, and one that ignores its
// signal, through a renewal, a new secret and a crash of a manager that starts locked.
func TestReloadAcrossARestart(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m := c.Host("m1")
	unlockKey := regexp.MustCompile(`WDNKEY-\S+`).FindString(m.Ctl("swarm", "init", "--autolock", "--availability", "active"))
	m.Ctl("zone", "update", "--exec", "forbid", "default")
	m.CtlIn("good1", "secret", "create", "word", "-")
	const load = "cat /run/identity/svid.pem >/dev/null; "
	const noteRenewal = "cmp -s /run/identity/svid.pem /tmp/last || { cat /run/identity/svid.pem >/tmp/last; echo renewed >>/tmp/runs; }; "
	m.Ctl("service", "create", "--name", "follows", "--identity", "--secret", "source=word,on-change=command",
		"--reload-cmd", load+noteRenewal+`word=$(cat /run/secrets/word); echo "took $word"; echo $word | grep good >>/tmp/runs`,
		"host", "sh", "-c", load+"echo started >/tmp/runs; exec tail -f /tmp/runs")
	m.Ctl("service", "create", "--name", "deaf", "--identity", "--identity-files", "on-change=signal:HUP",
		"host", "sh", "-c", load+"trap 'echo hup; n=$((n+1)); if [ $n = 3 ]; then "+load+"fi' HUP; echo started; while :; do sleep 1000 & wait $!; done")
	logs := func(service, pattern string) {
		t.Helper()
		want := regexp.MustCompile("^" + pattern + "$")
		testcluster.Await(t, limit, func() error {
			out, _, _ := m.Try("service", "logs", "--raw", service)
			if got := strings.Join(strings.Fields(out), " "); !want.MatchString(got) {
				return fmt.Errorf("service %s has said %q, want %q", service, got, want)
			}
			return nil
		})
	}
	status := func() string { out, _, _ := m.Try("status"); return out }
	finds := func(text string, want bool) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			if out := status(); strings.Contains(out, text) != want {
				return fmt.Errorf("the status has %q: %t, want %t\n%s", text, !want, want, out)
			}
			return nil
		})
	}
	testcluster.AwaitRunning(t, m, "follows", 1)
	testcluster.AwaitRunning(t, m, "deaf", 1)
	logs("follows", "started")
	logs("deaf", "started")

	t.Log("Another lifetime renews each SVID once.")
	m.Ctl("swarm", "update", "--identity-ttl", "2h")
	logs("follows", "started renewed good1")
	logs("deaf", "started hup")
	finds("service deaf", true)

	t.Log("The finding outlasts the daemon. Only the task that has not read its files is offered them again.")
	m.Kill()
	m.Start()
	m.CtlIn(unlockKey+"\n", "swarm", "unlock")
	logs("deaf", "started hup hup")
	if out := status(); !strings.Contains(out, "service deaf") || strings.Contains(out, "service follows") {
		t.Errorf("after the restart, the status must name only the service deaf:\n%s", out)
	}

	t.Log("A failure of the command is a finding, until a run succeeds.")
	m.CtlIn("bad", "secret", "rotate", "word", "-")
	finds(`"took bad"`, true)
	m.CtlIn("good2", "secret", "rotate", "word", "-")
	finds("command has failed", false)
	// A retry for the bad value may already read the new one, which then gets a run of its own.
	const untilNow = "started renewed good1 good2( good2)?"
	logs("follows", untilNow)

	t.Log("The program reads its files at the third signal, which ends the finding.")
	m.Ctl("swarm", "update", "--identity-ttl", "3h")
	logs("follows", untilNow+" renewed good2")
	finds("service deaf", false)
}

// TestAMissedSignalComesAgain has a program that reads its files at each signal but the second.
func TestAMissedSignalComesAgain(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	m := testcluster.New(t).Host("m1")
	m.Ctl("swarm", "init", "--availability", "active")
	const load = "cat /run/identity/svid.pem >/dev/null; "
	const atSignal = "n=$((n+1)); if [ $n = 2 ]; then echo missed; else " + load + "echo loaded after $n; fi"
	m.Ctl("service", "create", "--name", "app", "--identity", "--identity-files", "on-change=signal:HUP",
		"host", "sh", "-c", load+"trap '"+atSignal+"' HUP; echo started; while :; do sleep 1000 & wait $!; done")
	says := func(text string) {
		t.Helper()
		testcluster.AwaitOutput(t, m, text, "service", "logs", "--raw", "app")
	}
	says("started")
	m.Ctl("swarm", "update", "--identity-ttl", "2h")
	says("loaded after 1")
	m.Ctl("swarm", "update", "--identity-ttl", "3h")
	says("missed\nloaded after 3")
}
