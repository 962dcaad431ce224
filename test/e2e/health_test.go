package e2e

import (
	"strings"
	"testing"

	"warden/test/testcluster"
)

// An update to a version that takes seconds to become healthy fails no request. An update to a
// version that never becomes healthy pauses.
func TestHealthUnderLoad(t *testing.T) {
	t.Parallel()
	_, hosts, client := networkBed(t)
	m := hosts[0]
	serve(m, "web", 2, "-p", "80:80", "--health-cmd", "true")
	for _, h := range hosts {
		callers(t, client, "tcp", h.IP+":80", 2, client.IP)
	}
	end := client.Load(hosts[1].IP + ":80")
	m.Ctl("service", "update", "--detach=false", "--health-start-interval", "1s", "--health-cmd", `echo x >> /tmp/checks; test $(wc -l < /tmp/checks) -gt 3`, "web")
	// The command returns when the tasks are up, which may be before the leader has recorded that.
	testcluster.AwaitOutput(t, m, `^completed 2\n$`, "service", "inspect", "--format", "{{.UpdateStatus.State}} {{.UpdateStatus.Completed}}", "web")
	_, stderr, code := m.Try("service", "update", "--detach=false", "--health-cmd", "echo no database; exit 1", "--health-interval", "1s", "--health-retries", "2", "web")
	if code == 0 || !strings.Contains(stderr, "the update is paused") || !strings.Contains(stderr, "unhealthy: the health check ended with code 1: no database") {
		t.Errorf("update to a version that is never healthy = exit %d, %s", code, stderr)
	}
	servers(t, hosts, "web", 2)
	if l := end(); l.Failures > 0 || len(l.Answers) < 3 {
		t.Errorf("%d failures, answers %v, longest %s\n%s", l.Failures, l.Answers, l.Longest, strings.Join(l.Failed, "\n"))
	}
}
