package upgrade

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestFullDiskInThePause fills the disk of the first upgraded manager. The pause still ends, and an
// old worker with an engine keeps its container until the worker is upgraded too.
func TestFullDiskInThePause(t *testing.T) {
	t.Parallel()
	old := bed.WithPrograms(released(t, fifthRelease))
	bed.NeedEngine(t)
	const image = "127.0.0.1:5999/warden-bed-echo:1"
	b := bed.New(t)
	m := b.Hosts([]string{"m1", "m2", "m3"}, old, bed.WithDisk(48<<20))
	w := b.Hosts([]string{"w1"}, old, bed.WithEngine())[0]
	w.Import(image, b.Echo(w))
	b.Form(m, []*bed.Host{w})
	m[0].Ctl("service", "create", "--name", "web", "--constraint", "node.hostname==w1", image, "/echo", "serve", "web", "80")
	serving := func() (pid int) {
		if servers := w.Servers("web"); len(servers) == 1 {
			return servers[0].PID
		}
		return 0
	}
	testcluster.Until(t, "the task serves", func() bool { return serving() != 0 })
	first := serving()
	upgrade := func(h *bed.Host) {
		h.Stop()
		h.Programs = testcluster.Bin(t)
		h.Start()
	}

	upgrade(m[0])
	testcluster.AwaitOutput(t, m[0], "until these managers are upgraded: m2, m3", "status")
	m[0].Fill()
	upgrade(m[1])
	upgrade(m[2])
	testcluster.AwaitSuccess(t, m[1], "service", "update", "--detach", "--env-add", "A=b", "web")
	m[0].Free()
	testcluster.AwaitOutput(t, m[0], `Pending.*its warden is older`, "service", "ps", "--no-trunc", "web")
	if got := serving(); got != first {
		t.Errorf("the waiting worker serves with process %d, want %d", got, first)
	}

	upgrade(w)
	testcluster.AwaitOutput(t, m[0], "^completed\n$", "service", "inspect", "--format", "{{.UpdateStatus.State}}", "web")
	if got := serving(); got == first || got == 0 {
		t.Errorf("after the update, the worker serves with process %d, want a successor of %d", got, first)
	}
	awaitStatus(t, m[0])
}

// TestOldBackupBesideAnOldWorker restores the backup of an earlier release with this version. The
// worker of that release keeps its task through the hold, and then waits for its upgrade.
func TestOldBackupBesideAnOldWorker(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := &cluster{Cluster: testcluster.New(t), t: t, old: released(t, fifthRelease)}
	m, w := c.HostOf(c.old, "m1"), c.HostOf(c.old, "w1")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	m.CtlIn(testcluster.Canary, "secret", "create", "db", "-")
	m.Ctl("service", "create", "--name", "web", "--secret", "db", "--constraint", "node.hostname==w1", "--stop-grace-period", "0s",
		"host", "sleep", "100000")
	testcluster.AwaitRunning(t, m, "web", 1)
	before := c.stored(m)
	key, backup := filepath.Join(t.TempDir(), "backup.key"), filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(key, []byte(m.Ctl("backup", "key", "-q")), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("backup", "create", backup)

	m.Stop()
	if err := errors.Join(os.RemoveAll(filepath.Join(m.State, "raft")), os.RemoveAll(filepath.Join(m.State, "identity"))); err != nil {
		t.Fatal(err)
	}
	restore := exec.CommandContext(t.Context(), filepath.Join(testcluster.Bin(t), "warden"),
		"restore", "-i", key, "--state-dir", m.State, "--listen", m.Address, backup)
	if out, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("warden restore: %v\n%s", err, out)
	}
	m.Daemon, m.Tool = "", ""
	m.Start()
	testcluster.AwaitOutput(t, m, `(?m)^w1 Waiting$`, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	m.Ctl("node", "approve", "w1")
	testcluster.AwaitSuccess(t, m, "swarm", "resume")
	c.well(m, 2)
	c.unchanged(m, before, "after the resume")
	testcluster.AwaitOutput(t, m, `(?m)^w1 Waiting \(upgrade\)$`, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")

	c.restart(w, "")
	awaitStatus(t, m)
	c.unchanged(m, before, "with the worker upgraded")
}
