package e2e

import (
	"os"
	"strings"
	"sync"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestStopWhileLeaving ends the daemon while a leave or an eviction waits for a task. The host
// keeps no process and no device of the network.
func TestStopWhileLeaving(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	m, w := b.Host("m1"), b.Host("w1")
	m.Start()
	w.Start()
	m.Ctl("swarm", "init", "--availability", "active")
	w.Join(m.Token("worker"), m)
	m.Ctl("service", "create", "--name", "slow", "--mode", "global", "--publish", "80:8080", "host", "python3", "-c",
		"import signal, http.server as s; signal.signal(15, signal.SIG_IGN); s.HTTPServer(('', 8080), s.SimpleHTTPRequestHandler).serve_forever()")
	testcluster.AwaitRunning(t, m, "slow", 2)
	var commands sync.WaitGroup
	defer commands.Wait()

	commands.Go(func() { m.Try("node", "rm", "--force", "w1") })
	console{t: t, host: m}.await("wardenctl node ls -q | wc -l", `^1\n`)
	w.Kill()
	w.Start()
	console{t: t, host: w}.await("wardenctl swarm status", "evicted|uninitialized")
	w.Stop()
	console{t: t, host: w}.awaitNoTrace()

	commands.Go(func() { m.Try("swarm", "leave", "--force") })
	console{t: t, host: m}.await("cat "+m.Log, "node is leaving the cluster")
	m.Stop()
	console{t: t, host: m}.awaitNoTrace()
	if log, _ := os.ReadFile(m.Log); !strings.Contains(string(log), "left the cluster") {
		t.Error("the manager has not finished its leave")
	}
}
