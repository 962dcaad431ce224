package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/internal/running/hosttasks"
	"warden/test/bed"
	"warden/test/testcluster"
)

// In these stories, writers append numbered lines to one shared folder, and the lines of an
// exclusive service never interleave. The service "leased" fails over by itself, and "manual" waits
// for proof. On a busy machine, a short lease can end at any time, so no step needs it to last.
const (
	shortLease = "--exclusive-lease 10s"
	noLease    = "--exclusive"
	// shortLeaseWait is how long a leader waits before it replaces a task with the short lease.
	shortLeaseWait = 10*time.Second + warden.TaskLeaseMargin
)

// TestLinesOutliveHosts: the writers go back and forth between two workers, each time for another
// reason.
func TestLinesOutliveHosts(t *testing.T) {
	t.Parallel()
	w := newWriterBed(t, 1)
	w1, w2 := w.workers[0], w.workers[1]
	w.prefer(w1, w2)
	w.create("leased", shortLease)
	w.create("manual", noLease)
	w.create("control", "")
	w.awaitLines(w1, "leased", "manual", "control")

	// Only the service with a lease leaves a host that may still run.
	awaitFailover := func(from, to *bed.Host) (hint string) {
		t.Helper()
		w.awaitLines(to, "leased")
		hint = w.awaitHint("manual", from)
		w.awaitLines(from, "manual")
		return hint
	}
	update := func() {
		t.Helper()
		w.run("service update --detach --force leased")
		w.run("service update --detach --force manual")
	}

	t.Log("a further replica waits")
	w.prefer(w2, w1)
	w.run("service scale --detach leased=2 manual=2")
	for _, service := range []string{"leased", "manual"} {
		w.awaitReason(service, "the service is exclusive, and task .* writes to "+w.folder)
	}

	t.Log("a host is cut off")
	w.Isolate(w1)
	awaitFailover(w1, w2)
	testcluster.Until(t, "the lines of the service that is not exclusive interleave", func() bool { return w.interleaved("control") })
	w.run("service rm control")
	w.Heal()
	w.AwaitReady(w.m, 3)

	t.Log("scaling, an update and a drain, while all hosts answer")
	w.run("service scale --detach leased=0 manual=0")
	w.run("service scale --detach leased=1 manual=1")
	w.awaitLines(w2, "leased", "manual")
	w.prefer(w1, w2)
	update()
	w.awaitLines(w1, "leased", "manual")
	w.prefer(w2)
	w.run("node update --availability drain w1")
	w.awaitLines(w2, "leased", "manual")

	t.Log("a daemon and the supervisors of its tasks hang, the services are updated, and the node is drained")
	w2.Pause()
	w2.SignalPart(hosttasks.Supervisor, syscall.SIGSTOP)
	w.prefer(w1, w2)
	update()
	w.run("node update --availability drain w2")
	awaitFailover(w2, w1)
	w2.SignalPart(hosttasks.Supervisor, syscall.SIGCONT)
	w2.Resume()
	w.awaitLines(w1, "leased", "manual")
	w.AwaitReady(w.m, 3)

	t.Log("a daemon is killed, and the services are removed and created again")
	w1.Kill()
	w.prefer(w2, w1)
	w.run("service rm leased manual")
	w.create("leased", shortLease)
	w.create("manual", noLease)
	awaitFailover(w1, w2)
	w1.Start()
	w.awaitLines(w2, "leased", "manual")
	w.AwaitReady(w.m, 3)

	t.Log("a host is cut off and removed, and later turned off")
	w.Isolate(w2)
	w.prefer(w1)
	w.run("node rm --force w2")
	hint := awaitFailover(w2, w1)
	w2.PowerOff()
	w.run(hint)
	w.awaitLines(w1, "leased", "manual")
}

// TestLinesOutliveManagers: only a leader with a quorum keeps a lease alive. The service "steady"
// has a lease that is much longer than each outage, and keeps its first writer through all of them.
func TestLinesOutliveManagers(t *testing.T) {
	t.Parallel()
	const longLease = time.Minute
	w := newWriterBed(t, 3)
	w1, w2 := w.workers[0], w.workers[1]
	w.prefer(w2, w1)
	w.create("steady", "--exclusive-lease "+longLease.String())
	w.awaitLines(w2, "steady")
	steady := w.newest("steady").writer

	t.Log("a daemon restarts so slowly that its node counts as down")
	w.prefer(w1, w2)
	w2.Kill()
	w.create("leased", shortLease)
	w.create("manual", noLease)
	testcluster.AwaitCount(t, w.m, "w2 Down", 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	w2.Start()
	w.AwaitReady(w.m, 5)
	w.awaitLines(w1, "leased", "manual")

	t.Log("a worker and its manager are cut off together, so the worker still gets heartbeats")
	w.prefer(w2, w1)
	cutOff := w.managerOf(w1)
	w.m = w.managersBut(cutOff)[0]
	w.Partition([]*bed.Host{cutOff, w1}, w.Others(cutOff, w1))
	cutAt := time.Now()
	w.awaitLeaseEnd(w1, "leased")
	w.awaitLines(w2, "leased")
	w.awaitLines(w1, "manual")
	w.Heal()
	w.AwaitReady(w.m, 5)

	t.Log("the leader hands over")
	leader := w.leader()
	leader.Stop()
	leader.Start()
	w.leader()
	w.awaitLines(w2, "leased")

	t.Log("the quorum is lost")
	w.m = w.managerOf(w2)
	for _, h := range w.managersBut(w.m) {
		h.Kill()
	}
	w.awaitLeaseEnd(w2, "leased")
	w.awaitLines(w1, "manual")
	for _, h := range w.managersBut(w.m) {
		h.Start()
	}
	w.awaitLines(w2, "leased")

	// By then, the task lives on renewals that the restarted daemon got from a later leader.
	<-time.After(time.Until(cutAt.Add(longLease)))
	w.awaitLines(w2, "steady")
	if all := w.turns("steady"); all[len(all)-1].writer != steady {
		t.Errorf("the turns of steady are %v, want one:\n%s", all, w.m.Ctl("service", "ps", "--no-trunc", "steady"))
	}
}

// TestLinesOutliveARestore: the backup has the writers on w1. They fail over to w2, which is cut
// off when the cluster is restored. The backup also has tasks that w1 has yet to start.
func TestLinesOutliveARestore(t *testing.T) {
	t.Parallel()
	w, dir := newWriterBed(t, 1), t.TempDir()
	w1, w2 := w.workers[0], w.workers[1]
	w.prefer(w1, w2)
	w.create("leased", shortLease)
	w.create("manual", noLease)
	w.awaitLines(w1, "leased", "manual")
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte(w.m.Ctl("backup", "key", "-q")), 0o600); err != nil {
		t.Fatal(err)
	}
	w1.Pause()
	w.create("leased-late", shortLease)
	w.create("manual-late", noLease)
	testcluster.AwaitCount(t, w.m, "w1", 2, "service", "ps", "--format", "{{.Node}}", "leased-late", "manual-late")
	w.run("backup create", filepath.Join(dir, "backup"))
	leased, manual := []string{"leased", "leased-late"}, []string{"manual", "manual-late"}

	t.Log("a host loses power")
	w1.PowerOff()
	w.prefer(w2)
	w.run(w.awaitHint("manual", w1))
	w.awaitLines(w2, append(leased, manual...)...)
	w1.Boot()
	w1.Start()
	w.AwaitReady(w.m, 3)

	t.Log("the cluster is restored")
	w.Isolate(w2)
	w.m.Stop()
	restore := fmt.Sprintf("rm -r %[1]s/raft %[1]s/identity && warden restore -i key backup", filepath.Join(w.Dir, w.m.Name, "state"))
	if _, err := w.m.Shell(dir, restore); err != nil {
		t.Fatal(err)
	}
	w.m.Start()
	approve := func(h *bed.Host, ready int) {
		t.Helper()
		testcluster.AwaitCount(t, w.m, h.Name+" Waiting", 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
		w.run("node approve", h.Name)
		w.AwaitReady(w.m, ready)
	}
	approve(w1, 2)
	w.run("swarm resume --force")
	w.awaitLines(w1, leased...)
	w.awaitReason("manual", "may still write to .* from m1, w2")
	w.run("node confirm-off m1") // No node can speak for the host of the former manager.
	for _, service := range manual {
		w.awaitHint(service, w2)
	}
	w.awaitLines(w2, manual...)

	t.Log("the host returns, and stops the writers that the cluster does not know")
	w.Heal()
	approve(w2, 3)
	w.awaitLines(w1, append(leased, manual...)...)
}
