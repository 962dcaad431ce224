package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/test/bed"
	"warden/test/testcluster"
)

// taskIDs returns the sorted IDs of all tasks of the services, also of the ended ones.
func taskIDs(at *bed.Host, services ...string) []string {
	return slices.Sorted(strings.FieldsSeq(at.Ctl(append([]string{"service", "ps", "-q"}, services...)...)))
}

// loadPorts calls the addresses until end is called, which fails the test if a call has failed.
func loadPorts(t *testing.T, from *bed.Host, addresses ...string) (end func()) {
	from.Pace(200 * time.Millisecond)
	from.Patience(limit)
	var ends []func() bed.Load
	for _, address := range addresses {
		ends = append(ends, from.Load(address))
	}
	return func() {
		t.Helper()
		for i, end := range ends {
			if load := end(); load.Failures > 0 {
				t.Errorf("%d calls to %s failed: %q", load.Failures, addresses[i], load.Failed)
			}
		}
	}
}

// A manager that loses all workers replaces nothing, although it could run their tasks itself. It
// does so only when an admin releases the brake.
func TestManagerLosesAllWorkers(t *testing.T) {
	t.Parallel()
	b, hosts, client := networkBed(t)
	m, w := hosts[0], hosts[1:]
	m.Ctl("node", "update", "--availability", "pause", m.Name)
	serve(m, "web", 2, "-p", "80:80")
	m.Ctl("node", "update", "--availability", "active", m.Name)
	for _, h := range w {
		callers(t, client, "tcp", h.IP+":80", 2, client.IP)
	}
	before, end := taskIDs(m, "web"), loadPorts(t, client, w[0].IP+":80", w[1].IP+":80")
	cut := func() {
		b.Partition(hosts[:1], w)
		testcluster.AwaitCount(t, m, "the tasks of w1, w2 are not replaced yet", 1, "status")
		testcluster.AwaitCount(t, m, "Unknown", 2, "service", "ps", "web")
	}
	cut()
	b.Heal()
	testcluster.AwaitSuccess(t, m, "status")
	end()
	if after := taskIDs(m, "web"); !slices.Equal(after, before) {
		t.Fatalf("the tasks after the cut are %q, want %q", after, before)
	}

	cut()
	m.Ctl("swarm", "release-brake")
	testcluster.AwaitCount(t, m, "Orphaned", 2, "service", "ps", "web")
	callers(t, client, "tcp", m.IP+":80", 2, client.IP)
	testcluster.AwaitCount(t, m, "release brake", 1, "audit", "ls")
}

// One worker loses the manager. Its task of web is replaced. Its database and its task of a global
// service cannot move, and answer all the time.
func TestWorkerLosesTheManager(t *testing.T) {
	t.Parallel()
	b, hosts, client := networkBed(t)
	m, far, near := hosts[0], hosts[1], hosts[2]
	m.Ctl("node", "update", "--availability", "drain", m.Name)
	serve(m, "web", 2, "-p", "80:80")
	serve(m, "db", 1, "-p", "81:80", "--constraint", "node.hostname=="+far.Name, "--mount", "source=data,target=/mnt")
	m.Ctl("service", "create", "--detach=false", "--name", "edge", "--mode", "global", "--env", "GOMAXPROCS=1",
		"-p", "mode=host,published=82,target=80", "host", bed.EchoPath, "serve", "edge", "80")
	callers(t, client, "tcp", near.IP+":80", 2, client.IP)
	callers(t, client, "tcp", near.IP+":81", 1, client.IP)
	callers(t, client, "tcp", far.IP+":82", 1, client.IP)
	before, end := taskIDs(m, "db", "edge"), loadPorts(t, client, near.IP+":80", near.IP+":81", far.IP+":82", far.IP+":80")

	b.Partition(hosts[:1], []*bed.Host{far})
	testcluster.AwaitCount(t, m, "Orphaned", 1, "service", "ps", "web")
	testcluster.AwaitCount(t, m, "Unknown", 2, "service", "ps", "db", "edge")
	b.Heal()
	testcluster.AwaitSuccess(t, m, "status")
	servers(t, []*bed.Host{far}, "web", 0)
	end()
	if after := taskIDs(m, "db", "edge"); !slices.Equal(after, before) {
		t.Errorf("the tasks after the cut are %q, want %q", after, before)
	}
}

// BenchmarkLostPath counts the workers that are down or lose a task when the path to their own
// manager is cut, while two other managers answer. Each round has ten such trials. In every other
// round, the cut drops only the worker's packets.
func BenchmarkLostPath(t *testing.B) {
	const workers = 10
	b := bed.New(t)
	m, w := b.Cluster(3, workers)
	m[0].Ctl("service", "create", "--detach=false", "--name", "web", "--replicas", fmt.Sprint(workers), "host", "sleep", "100000")
	trials, lost, down := 0, 0, 0
	for t.Loop() {
		before := taskIDs(m[0], "web")
		for _, h := range w {
			own := strings.TrimSpace(h.Ctl("status", "--format", "{{.SessionManager}}"))
			name := strings.TrimSpace(m[0].Ctl("node", "inspect", "--format", "{{.Description.Hostname}}", own))
			i := slices.IndexFunc(m, func(h *bed.Host) bool { return h.Name == name })
			if b.Cut([]*bed.Host{h}, m[i:i+1]); trials/workers%2 == 0 {
				b.Cut(m[i:i+1], []*bed.Host{h})
			}
			trials++
		}
		seen := map[string]bool{}
		for end := time.Now().Add(warden.NodeDownAfter + 4*time.Second); time.Now().Before(end); <-time.After(250 * time.Millisecond) {
			for line := range strings.Lines(m[0].Ctl("node", "ls", "--format", "{{.Hostname}} {{.Status}}")) {
				if strings.Contains(line, "Down") {
					seen[line] = true
				}
			}
		}
		b.Heal()
		b.AwaitReady(m[0], 3+workers)
		down += len(seen)
		lost += len(slices.DeleteFunc(taskIDs(m[0], "web"), func(id string) bool { return slices.Contains(before, id) }))
	}
	t.ReportMetric(float64(trials), "trials")
	t.ReportMetric(float64(down), "down")
	t.ReportMetric(float64(lost), "new-tasks")
}

// A node counts as down after four heartbeat periods. Shortening the period also applies to a node
// that is already silent.
func TestHeartbeatSetting(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	hosts := b.Hosts([]string{"m1", "w1"})
	m, w := hosts[0], hosts[1]
	m.Ctl("swarm", "init", "--advertise-addr", m.Address(), "--dispatcher-heartbeat", "1h")
	w.Join(m.Token("worker"), m)
	b.AwaitReady(m, 2)
	w.Kill()
	for _, c := range []struct {
		command, says string
		exit          int
	}{
		{"node rm w1", "counts as down after 4h", 3},
		{"swarm update --dispatcher-heartbeat 10ms", "out of range", 1},
		{"swarm update --dispatcher-heartbeat 2s", "a node is down after 8s", 0},
		{"swarm release-brake", "the brake holds no task", 0},
	} {
		if _, stderr, exit := m.Try(strings.Fields(c.command)...); exit != c.exit || !strings.Contains(stderr, c.says) {
			t.Errorf("%s = exit %d, want %d and %q:\n%s", c.command, exit, c.exit, c.says, stderr)
		}
	}
	testcluster.AwaitCount(t, m, "w1 Down", 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
}
