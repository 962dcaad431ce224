package e2e

import (
	"fmt"
	"strings"
	"testing"

	"warden/test/bed"
)

// TestSilentAndLatePorts: a program listens on one published port at once, on another one after 6
// s, and on a third one never. The service answers, and its update fails no request at either port.
func TestSilentAndLatePorts(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	managers, workers := b.Cluster(1, 1)
	m, w := managers[0], workers[0]
	b.Echo(m, w, client)
	program := fmt.Sprintf("(sleep 6; ECHO_DEAF=1 exec %[1]s serve web 81) & exec %[1]s serve web 80", bed.EchoPath)
	m.Ctl("service", "create", "--name", "web", "--update-order", "start-first", "-p", "8080:80", "-p", "8081:81", "-p", "8443:443", "host", "sh", "-c", program)
	var ends []func() bed.Load
	for _, address := range []string{w.IP + ":8080", w.IP + ":8081"} {
		callers(t, client, "tcp", address, 1, client.IP)
		ends = append(ends, client.Load(address))
	}
	_, stderr, code := m.Try("service", "update", "--detach=false", "--force", "web")
	if want := "service web runs, but nothing listens on port 443/tcp"; code != 0 || !strings.Contains(stderr, want) {
		t.Errorf("service update exits with %d and prints %q, want 0 and %q", code, stderr, want)
	}
	servers(t, workers, "web", 2) // the two processes of the new task, and none of the old one
	for i, end := range ends {
		if l := end(); l.Failures > 0 || len(l.Answers) != 2 {
			t.Errorf("load on port %d: %d failures, answers %v\n%s", 8080+i, l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
		}
	}
}
