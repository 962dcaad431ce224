package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
)

// away is how long managers are dead, and then locked: longer than it takes for a node to count as
// down.
const away = 20 * time.Second

// tracked returns how many connections the kernel of a host keeps track of.
func tracked(t *testing.T, h *bed.Host) int {
	t.Helper()
	out, err := h.Run("cat", "/proc/sys/net/netfilter/nf_conntrack_count")
	n, err2 := strconv.Atoi(strings.TrimSpace(out))
	if err != nil || err2 != nil {
		t.Fatalf("%s: %v %v", h.Name, err, err2)
	}
	return n
}

// TestCrowdOverAnUpdate: while all tasks are replaced, thousands of connections stay open until
// their callers end them, by virtual IP and by published port, and no new one fails.
func TestCrowdOverAnUpdate(t *testing.T) {
	t.Parallel()
	size := func(variable string, usual int) int {
		if n, err := strconv.Atoi(os.Getenv(variable)); err == nil {
			return n
		}
		return usual
	}
	crowd := size("WARDEN_CROWD", 300) // for each of the callers
	within := size("WARDEN_CROWD_WITHIN", crowd)
	_, hosts, client := networkBed(t)
	m := hosts[0]
	m.Ctl("network", "create", "inner")
	serve(m, "caller", 1, "--network", "inner")
	// twice as long as a connection lives
	grace := 30*time.Second + time.Duration(max(crowd, within))*20*time.Millisecond
	serve(m, "web", 3, "--network", "inner", "-p", "80:80", "--stop-grace-period", grace.String())
	caller := servers(t, hosts, "caller", 1)[0]
	servers(t, hosts, "web", 3)
	for _, h := range hosts {
		callers(t, client, "tcp", h.IP+":80", 3, client.IP)
	}
	start := time.Now()
	inside, err := caller.Crowd("web:80", within)
	if err != nil {
		t.Fatal(err)
	}
	ends := map[string]func() bed.Load{}
	for _, h := range hosts {
		ends["the published port of "+h.Name] = client.Crowd(h.IP+":80", crowd)
	}
	before := 0
	for _, h := range hosts {
		before += tracked(t, h)
	}
	t.Logf("%d connections are open after %s; the hosts track %d", 3*crowd+within, time.Since(start), before)
	start = time.Now()
	// one task after the other
	m.CtlFor(3*grace+time.Minute, "service", "update", "--detach=false", "--env-add", "ROUND=2", "web")
	t.Logf("the update took %s", time.Since(start))
	for _, h := range hosts {
		t.Logf("%s tracks %d", h.Name, tracked(t, h))
	}
	check := func(how string, l bed.Load) {
		t.Helper()
		t.Logf("by %s: answers %v, longest %s", how, l.Answers, l.Longest)
		if l.Failures > 0 || len(l.Answers) != 6 {
			t.Errorf("by %s: %d failures, answers of tasks %v, want none and six tasks\n%s", how, l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
		}
	}
	for how, end := range ends {
		check(how, end())
	}
	l, err := inside()
	if err != nil {
		t.Fatal(err)
	}
	check("virtual IP", l)
	// the tunnels have the ends of all connections to carry first
	awaitNoProblems(t, m)
	awaitNoProblems(t, m, "caller", "web")
}

// TestNetworkWithoutManagers: when all managers die at once, services go on. When the managers are
// back, and their operator has unlocked them, nodes learn what changes.
func TestNetworkWithoutManagers(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	m, w := b.Cluster(3, 2)
	b.Echo(append(slices.Clone(w), client)...)
	m[0].Ctl("network", "create", "inner")
	serve(m[0], "caller", 1, "--network", "inner")
	serve(m[0], "web", 2, "--network", "inner", "-p", "80:80")
	caller := servers(t, w, "caller", 1)[0]
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(unlockKeyText.FindString(m[0].Ctl("swarm", "update", "--autolock=true"))), 0o600); err != nil {
		t.Fatal(err)
	}
	inside, err := caller.Crowd("web:80", 20)
	if err != nil {
		t.Fatal(err)
	}
	client.Pace(400 * time.Millisecond) // The load lasts for a minute.
	var ends []func() bed.Load
	for _, h := range w {
		callers(t, client, "tcp", h.IP+":80", 2, client.IP)
		ends = append(ends, client.Load(h.IP+":80"))
	}
	for _, h := range m {
		h.Kill()
	}
	<-time.After(away)
	for _, h := range m {
		h.Start()
	}
	if _, stderr, code := m[0].Try("network", "check"); code == 0 || !strings.Contains(stderr, "wardenctl swarm unlock") {
		t.Errorf("network check at a locked manager = exit %d, want how to unlock it:\n%s", code, stderr)
	}
	<-time.After(away)
	for _, h := range m {
		h.Ctl("swarm", "unlock", "--key-file", key)
	}
	b.AwaitReady(m[0], 5)
	m[0].Ctl("service", "scale", "--detach=false", "web=4")
	for _, h := range w {
		callers(t, client, "tcp", h.IP+":80", 4, client.IP)
	}
	for i, end := range ends {
		if l := end(); l.Failures > 0 || len(l.Answers) != 4 {
			t.Errorf("load on %s: %d failures, answers %v\n%s", w[i].Name, l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
		}
	}
	if l, err := inside(); err != nil || l.Failures > 0 {
		t.Errorf("connections between tasks: %v, %d failures\n%s", err, l.Failures, strings.Join(l.Failed, "\n"))
	}
	awaitNoProblems(t, m[0])
}
