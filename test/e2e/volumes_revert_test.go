package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// blockReading keeps the daemon from opening a new file of the volume. await returns once the
// daemon has tried.
func blockReading(t *testing.T, h *testcluster.Host) (await, resume func()) {
	f, err := os.Create(volumePath(h, "data/pages"))
	if err == nil {
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		testcluster.Until(t, "the data is copied", func() bool {
			lease, _ := unix.FcntlInt(f.Fd(), unix.F_GETLEASE, 0)
			return lease != unix.F_WRLCK
		})
	}, func() { f.Close() }
}

// An interrupted backup, an interrupted or failed move, and a restore of the wrong archive lose no
// data. `volume revert` brings replaced data back, also after a restart of the node.
func TestSlipsWithVolumes(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, w1, w2 := c.Host("m"), c.Host("w1"), c.Host("w2")
	m.Ctl("swarm", "init")
	w1.Join(m.Token("worker"), m)
	m.Ctl(countsRuns("db", "--constraint", "node.role==worker", "--mount", "source=logs,target=/srv")...)
	awaitRuns(t, w1, 1)
	w2.Join(m.Token("worker"), m)
	testcluster.AwaitSuccess(t, m, "status") // The cluster is unwell until w2 is ready.
	dora := signerDesk{m.Invite("dora", "--role", "deployer", "--zone", "default"), t}
	recipient, key := ageKey(t)
	logs := filepath.Join(t.TempDir(), "logs.age")
	backup, restore := "volume backup --recipient "+recipient, "volume restore --identity "+key+" data "+logs
	ends := func(r *testcluster.Running, exit int, pattern string) {
		t.Helper()
		if code := r.Wait(); code != exit || !regexp.MustCompile(pattern).MatchString(r.Output()) {
			t.Fatalf("exit code %d, want %d and %q:\n%s", code, exit, pattern, r.Output())
		}
	}

	for i, c := range []struct{ command, outcome string }{
		{backup + " data " + logs, "interrupted; the data of volume data is unchanged, and .* was not written"},
		{"volume move --to w2 data logs", "interrupted; volume data is on node w1"},
	} {
		testcluster.AwaitRunning(t, m, "db", 1)
		await, resume := blockReading(t, w1)
		running := dora.Start(strings.Fields(c.command)...)
		await()
		dora.says(0, "is under way", "status")
		running.Interrupt()
		ends(running, 1, c.outcome)
		resume()
		awaitRuns(t, w1, 2+i)
	}
	dora.says(0, "Stopping the tasks of db", backup, "logs", logs)
	awaitRuns(t, w1, 4)
	dora.says(0, `LAST BACKUP\nlocal +data +w1 +db +used *\nlocal +logs .* ago`, "volume ls")

	if out, err := typed(t, m, "n", strings.Fields(restore)...); err == nil || !strings.Contains(out, "[y/N]") {
		t.Fatalf("restore at a terminal = %v, want a question:\n%s", err, out)
	}
	// The question is also asked if standard input carries the key.
	newArchiveShell(t, testcluster.Bin(t), m).says(3, `\[y/N\]`,
		"echo n | script -qec 'wardenctl volume restore data "+logs+" <"+key+"' /dev/null")
	dora.says(1, "hint: see `wardenctl volume ls`", "volume revert dat")
	dora.says(1, "w1 has none", "volume revert data")
	for range 2 {
		dora.says(0, "^[^`]*from volume logs, but [^`]*`wardenctl volume revert --node w1 data`", restore)
		awaitRuns(t, w1, 1)
	}
	w1.Kill()
	w1.Start()
	testcluster.AwaitSuccess(t, dora, "volume", "revert", "--list", "data")
	dora.says(0, "Reverted", "volume revert --node w1 data")
	awaitRuns(t, w1, 5)
	dora.says(1, "already reverted", "volume revert --node w1 data")

	// Ctrl-C comes after the archive's end, while the lock delays the swap.
	lock, err := os.Open(volumePath(w1, "lock"))
	if err != nil || unix.Flock(int(lock.Fd()), unix.LOCK_EX) != nil {
		t.Fatalf("locking the volume: %v", err)
	}
	running := dora.Start(strings.Fields(restore)...)
	testcluster.Until(t, "the archive is unpacked", func() bool {
		found, _ := filepath.Glob(volumePath(w1, "../.new-*/zone"))
		return len(found) > 0
	})
	running.Interrupt()
	testcluster.Until(t, "the command says why it goes on", func() bool { return strings.Contains(running.Output(), "too late to cancel") })
	lock.Close()
	ends(running, 0, "Restored volume data")
	awaitRuns(t, w1, 1)

	// A move that fails at its second volume deletes the first one from the new node.
	device := volumePath(w1, "../logs/data/null")
	if err := unix.Mknod(device, unix.S_IFCHR, int(unix.Mkdev(1, 3))); err != nil {
		t.Fatal(err)
	}
	dora.says(1, "nothing has moved", "volume move --to w2 data logs")
	if _, err := os.Stat(volumePath(w2, "")); err == nil || os.Remove(device) != nil {
		t.Error("the failed move has left data on w2, or taken some from w1")
	}

	dora.says(0, "stays on node w1", "volume move --to w2 data logs")
	copies := strings.Split(dora.does("volume revert --list --node w1 data"), "\n")
	dora.says(1, "no task would get the data", "volume revert --node w1 --to", strings.Fields(copies[3])[0], "data")
	dora.does("volume move --to w1 data logs")
	dora.does("volume revert --to", strings.Fields(copies[3])[0], "data")
	awaitRuns(t, w1, 6)
	dora.says(0, "Deleted", "volume revert --discard --to", strings.Fields(copies[1])[0], "data")

	// After the right restore and two wrong ones, the first hint keeps what was written in between.
	right := filepath.Join(t.TempDir(), "data.age")
	dora.does(backup, "data", right)
	dora.says(0, "`wardenctl volume revert --unguarded --node w1 data`", "volume restore --unguarded --identity", key, "data", right)
	awaitRuns(t, w1, 7)
	dora.does(restore)
	running = dora.Start(strings.Fields(restore)...)
	ends(running, 0, "To undo the restores since")
	dora.does(strings.TrimPrefix(strings.Split(running.Output(), "`")[1], "wardenctl "))
	awaitRuns(t, w1, 8)

	m.Ctl("service", "rm", "db")
	testcluster.AwaitSuccess(t, dora, "volume", "rm", "data")
	if _, err := os.Stat(volumePath(w1, "../.replaced")); err == nil {
		t.Error("volume rm has left replaced data")
	}
	for _, action := range []string{"finish backup", "revert volume", "finish revert", "discard replaced data"} {
		testcluster.AwaitOutput(t, m, "dora .* "+action, "audit", "ls")
	}
}

func TestCtrlCCancelsARevertWhileTasksStop(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, w := c.Host("m"), c.Host("w")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	// At its stop signal, the task waits for as long as the volume has the file "slow".
	const script = `trap 'while [ -e /mnt/slow ]; do touch /mnt/stopping; sleep 0.1; done; exit' TERM; echo >>/mnt/runs; sleep 9999 & wait`
	m.Ctl(append(strings.Fields("service create --name db --network host --stop-grace-period 5m --mount source=data,target=/mnt"),
		"host", "sh", "-c", script)...)
	awaitRuns(t, w, 1)
	recipient, key := ageKey(t)
	file := filepath.Join(t.TempDir(), "data.age")
	m.Ctl("volume", "backup", "--recipient", recipient, "data", file)
	awaitRuns(t, w, 2)
	m.Ctl("volume", "restore", "--identity", key, "data", file)
	awaitRuns(t, w, 2)
	copies, slow := m.Ctl("volume", "revert", "--list", "data"), volumePath(w, "data/slow")
	if err := os.WriteFile(slow, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(slow)

	running := m.Invite("dora", "--role", "deployer", "--zone", "default").Start("volume", "revert", "data")
	testcluster.Until(t, "the task stops", func() bool { _, err := os.Stat(volumePath(w, "data/stopping")); return err == nil })
	running.Interrupt()
	if code := running.Wait(); code != 1 || !strings.Contains(running.Output(), "still has its old data") {
		t.Fatalf("exit code %d, want 1 and the old data:\n%s", code, running.Output())
	}
	os.Remove(slow)
	awaitRuns(t, w, 3)
	if after := m.Ctl("volume", "revert", "--list", "data"); after != copies {
		t.Errorf("the copies after Ctrl-C:\n%s\nwant:\n%s", after, copies)
	}
}
