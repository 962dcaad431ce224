package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/test/agetest"
	"warden/test/testcluster"
)

func volumePath(h *testcluster.Host, name string) string {
	return filepath.Join(h.State, "tasks/.volumes/data", name)
}

// ageKey returns a new recipient, and the file with its private key.
func ageKey(t testing.TB) (recipient, file string) {
	key, err := agetest.ClassicKey()
	file = filepath.Join(t.TempDir(), "backup.key")
	if err := errors.Join(err, os.WriteFile(file, []byte(key.String()), 0o600)); err != nil {
		t.Fatal(err)
	}
	return key.Recipient().String(), file
}

func TestVolumeBackupRestoreAndDrain(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "age")
	c := testcluster.New(t)
	m, w1, w2 := c.Host("m"), c.Host("w1"), c.Host("w2")
	m.Ctl("swarm", "init")
	m.Ctl("zone", "update", "--lost-volume", "wait", "default")
	w1.Join(m.Token("worker"), m)
	m.Ctl(countsRuns("db", "--constraint", "node.role==worker", "--restart-condition", "none", "--mount", "source=logs,target=/srv")...)
	awaitRuns(t, w1, 1)
	w2.Join(m.Token("worker"), m)
	dora, rita := signerDesk{m.Invite("dora", "--role", "deployer", "--zone", "default"), t},
		signerDesk{m.Invite("rita", "--role", "viewer", "--zone", "default"), t}
	root := signerDesk{m.Invite("root", "--role", "admin"), t}
	recipient, key := ageKey(t)
	file, logs := filepath.Join(t.TempDir(), "data.age"), filepath.Join(t.TempDir(), "logs.age")
	backup, restore := "volume backup --recipient "+recipient, "volume restore --identity "+key

	version := m.Line("service", "inspect", "--format", "{{.Spec}}", "db")
	dora.says(0, "Wrote", backup, "data", file)
	awaitRuns(t, w1, 2)
	// One of two managers reaches the node through the other.
	m2 := c.Host("m2")
	m2.Join(m.Token("manager"), m)
	m.Ctl(strings.Fields(backup + " --live logs " + logs)...)
	testcluster.AwaitSuccess(t, m2, strings.Fields(backup+" --live logs "+logs)...)
	if out, err := exec.Command("sh", "-c", `age -d -i "$0" "$1" | tar -xO ./runs`, key, file).CombinedOutput(); string(out) != "\n" {
		t.Errorf("age -d | tar -x = %q, %v, want one run", out, err)
	}
	rita.says(3, "may not back up volumes", backup, "data", file)
	dora.says(1, "exists and is not a backup of a volume", backup, "data", key)
	_, otherKey := ageKey(t)
	dora.says(3, "does not open", "volume restore --identity", otherKey, "data", file)
	whole, _ := os.ReadFile(file)
	if err := os.WriteFile(file+".cut", whole[:len(whole)-1], 0o600); err != nil {
		t.Fatal(err)
	}
	dora.says(1, "cut or damaged", restore, "data", file+".cut")
	awaitRuns(t, w1, 3)
	for _, manager := range []*testcluster.Host{m, m2} {
		manager.Ctl(strings.Fields(restore + " data " + file)...)
		awaitRuns(t, w1, 2)
	}

	m.Ctl("zone", "update", "--exec", "forbid", "default")
	for _, command := range []string{backup + " data " + file, restore + " data " + file, "volume move --to w2 data logs"} {
		root.says(3, "forbids exec", command)
	}
	m.Ctl("zone", "update", "--exec", "allow", "default")
	root.says(1, "service db cannot run on node m", "volume move --to m data logs")
	dora.says(1, "name them all", "volume move --to w2 data")
	dora.says(0, "data\nlogs", "volume move --to w2 data logs")
	awaitRuns(t, w2, 3)
	dora.says(0, "already", "volume move --to w2 data logs")
	root.says(0, "Node w2 is drained", "volume move --drain w2 --to w1")
	awaitRuns(t, w1, 4)
	if left, _ := os.ReadDir(filepath.Dir(volumePath(w2, ""))); len(left) > 0 {
		t.Errorf("the move has left %v on w2", left)
	}
	testcluster.NoFailedTask(t, m.Ctl("service", "ps", "db"))
	if now := m.Line("service", "inspect", "--format", "{{.Spec}}", "db"); now != version {
		t.Errorf("the spec has changed from %s to %s", version, now)
	}

	m.Ctl("node", "update", "--availability", "active", "w2")
	m.Ctl("node", "rm", "--force", "w1")
	dora.says(1, "--node NODE", restore, "data", file)
	dora.says(0, "Restored", restore+" --node w2 data", file)
	dora.says(0, "Restored", restore+" --node w2 logs", logs)
	awaitRuns(t, w2, 2)
	awaitStatus(t, m, true, "")
	for _, record := range []string{"dora .* back up volume", "rita .* back up volume +denied", "dora .* finish restore", "root .* finish move"} {
		testcluster.AwaitOutput(t, m, record, "audit", "ls")
	}
}

// Each victim is killed at each step of a move. The database then runs again with all its data, and
// the repeated command finishes the move.
func TestVolumeMoveSurvivesKills(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, from, to := c.Host("m"), c.Host("w1"), c.Host("w2")
	m.Ctl("swarm", "init")
	from.Join(m.Token("worker"), m)
	m.Ctl(append(strings.Fields("service create --detach --network host --stop-grace-period 5m --constraint node.role==worker "+
		"--mount source=data,target=/mnt --name db host sh -c"), `cd /mnt; touch pages
		trap 'touch stopping; while [ -e slow ]; do sleep 0.1; done; rm stopping; exit' TERM; echo >>runs; sleep 1000 & wait`)...)
	awaitRuns(t, from, 1)
	to.Join(m.Token("worker"), m)
	root := m.Invite("root", "--role", "admin")
	open := func(name string) *os.File {
		f, err := os.OpenFile(volumePath(from, name), os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	exists := func(h *testcluster.Host, name string) bool {
		_, err := os.Stat(volumePath(h, name))
		return err == nil
	}
	runs := 1
	// Each step makes the move halt, and returns how to see that and how to let the move continue.
	steps := []struct {
		name string
		halt func() (reached func() bool, resume func())
	}{
		{"the task stops", func() (func() bool, func()) {
			open("data/slow").Close()
			return func() bool { return exists(from, "data/stopping") }, func() { os.Remove(volumePath(from, "data/slow")) }
		}},
		{"the data is copied", func() (func() bool, func()) {
			f := open("data/pages") // The lease blocks the daemon's open.
			if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
				t.Fatal(err)
			}
			return func() bool {
				lease, _ := unix.FcntlInt(f.Fd(), unix.F_GETLEASE, 0)
				return lease != unix.F_WRLCK
			}, func() { f.Close() }
		}},
		{"the old copy is deleted", func() (func() bool, func()) {
			f := open("lock")
			if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
				t.Fatal(err)
			}
			return func() bool {
				got, _ := os.ReadFile(volumePath(to, "data/runs"))
				return len(got) > runs && strings.Contains(m.Ctl("status"), "still has the old copy")
			}, func() { f.Close() }
		}},
	}
	for i, step := range steps {
		for _, victim := range []string{"wardenctl", "the manager", "the old node", "the new node"} {
			t.Logf("killing %s while %s", victim, step.name)
			reached, resume := step.halt()
			move := root.Start("volume", "move", "--to", to.Name, "data")
			testcluster.Await(t, 2*limit, func() error {
				if reached() {
					return nil
				}
				return fmt.Errorf("the move has not reached this step, and has printed %q", move.Output())
			})
			if out, _, _ := m.Try("status"); i < 2 && !strings.Contains(out, "a move of volume data is under way") {
				t.Errorf("status says nothing of the move:\n%s", out)
			}
			if host := map[string]*testcluster.Host{"the manager": m, "the old node": from, "the new node": to}[victim]; host == nil {
				move.Kill()
				move.Wait()
				resume()
			} else {
				host.Kill()
				resume()
				host.Start()
			}
			t.Logf("exit code %d: %s", move.Wait(), move.Output())
			// The node may have come back in time for the move to succeed.
			home := from
			testcluster.Await(t, limit, func() error {
				for _, home = range []*testcluster.Host{from, to} {
					if got, _ := os.ReadFile(volumePath(home, "data/runs")); len(got) == runs+1 {
						return nil
					}
				}
				return errors.New("the database does not run again")
			})
			if runs++; home == from {
				runs++
			}
			testcluster.AwaitSuccess(t, root, "volume", "move", "--to", to.Name, "data")
			awaitRuns(t, to, runs)
			testcluster.Await(t, limit, func() error {
				root.Try("volume", "move", "--to", to.Name, "data")
				left, _ := os.ReadDir(filepath.Dir(volumePath(from, "")))
				if listed := m.Line("volume", "ls", "--format", "{{.Node}}"); len(left) > 0 || listed != to.Name {
					return fmt.Errorf("the old node has %v, and the volume is listed on %q", left, listed)
				}
				return nil
			})
			from, to = to, from
		}
	}
	testcluster.NoFailedTask(t, m.Ctl("service", "ps", "db"))
}

func TestVolumesOfAGuardedZone(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	alice, w1 := z.alice, z.join(z.Host("w1"), z.m)
	alice.Ctl(countsRuns("db", "--zone", "pci")...)
	awaitRuns(t, w1, 1)
	w2 := z.join(z.Host("w2"), z.m)
	// The empty volume that this reader leaves on w2 must not block the move.
	alice.does("service create --zone pci --name reader --mode replicated-job --network host --constraint node.hostname==w2 " +
		"--mount source=data,target=/mnt,readonly host true")
	recipient, key := ageKey(t)
	file := filepath.Join(z.dir, "data.age")
	backup, restore := "volume backup --recipient "+recipient, "volume restore --identity "+key
	bob := z.login(z.m, "bob", "--role admin")

	bob.says(3, "have not signed", backup, "data", file)
	alice.says(2, "--node HOST", backup, "data", file)
	alice.says(0, "allow backups of volume data to "+recipient, backup+" --node w1 data", file)
	pin := z.pin()
	if alice.does(backup+" --node w1 --live data", file); z.pin() != pin {
		t.Error("the second backup has needed a signature")
	}
	bob.says(3, "have not signed", restore, "data", file)
	sh := newArchiveShell(t, testcluster.Bin(t), z.m)
	sh.says(0, "", "mkdir top; tar -czf plain top; age -a -r "+recipient+" plain >sealed")
	alice.says(1, "only an encrypted file.*`age -r ", "volume restore --node w1 data", sh.dir+"/plain")
	alice.says(1, "covers only the file", restore+" --node w1 --strip-components 1 data", sh.dir+"/sealed")
	alice.says(0, `folder "top".*tar -C.*Restored`, restore+" --node w1 data", sh.dir+"/sealed")
	change := filepath.Join(z.dir, "change")
	alice.says(0, "allow one restore of volume data.*without --propose", restore+" --node w1 --propose "+change+" data", file)
	alice.does("zone sign --yes", change)
	alice.says(0, "^The archive[^\n]*\nNode w1 keeps.*Restored", restore+" --node w1 data", file)
	alice.says(3, "already been carried out", restore+" --node w1 data", file)
	bob.says(3, "have not signed", "volume revert data")
	bob.says(3, "have not signed", "volume revert --discard data")
	alice.says(0, "allow one revert of volume data.*Reverted", "volume revert --node w1 data")
	alice.says(0, "allow one deletion of the replaced data.*Deleted", "volume revert --discard --node w1 data")
	bob.says(3, "have not signed", "volume move --to w2 data")
	alice.says(0, "allow one move of volume data.*w2 has stored volume data and signed a receipt.*drained", "volume move --drain w1 --to w2")
	testcluster.AwaitOutput(t, z.m, "run [345] of db", "service", "logs", "db")
	if _, err := os.Stat(volumePath(w2, "data/runs")); err != nil {
		t.Error(err)
	}
	// The managers no longer list the old copy, but its host does.
	alice.says(3, "still has volumes that this command has not moved: data", "volume move --drain w1 --to w2")
	w1.Ctl("volume", "rm", "data")
	alice.says(0, "drained", "volume move --drain w1 --to w2")
	z.m.Ctl(awaitStatus(t, z.m, true, "on w1, and then `wardenctl (volume rm --force [^`]*)`")...)
	alice.says(0, "remove one deletion.*remove one move", "zone tidy pci")
}

// BenchmarkVolumeBackup compares `wardenctl volume backup --live`, from a worker through a manager,
// with `tar | age`. Both write to /dev/null. of-tar|age is the ratio of their speeds by the clock.
// of-tar|age-cpu is that ratio by processor time, which counts the worker, the manager and
// wardenctl. The memory is the highest resident size of the worker's daemon.
//
// With cores=shared, the work of three hosts competes for this machine's processors. With
// cores=apart, the node has one processor, both for the worker and for `tar | age`. The manager and
// wardenctl share a second one.
func BenchmarkVolumeBackup(b *testing.B) {
	testcluster.Need(b, "age")
	for _, cores := range []string{"shared", "apart"} {
		node, others := "0", "1"
		if cores == "shared" {
			node = fmt.Sprintf("0-%d", runtime.NumCPU()-1)
			others = node
		}
		b.Run("cores="+cores, func(b *testing.B) { benchmarkVolumeBackup(b, node, others) })
	}
}

// benchmarkVolumeBackup takes the processors of the node and of the other programs, as for taskset.
func benchmarkVolumeBackup(b *testing.B, node, others string) {
	for _, size := range []struct{ files, bytes int64 }{{1, 128 << 20}, {8, 128 << 20}, {20_000, 8 << 10}} {
		b.Run(fmt.Sprintf("files=%d", size.files), func(b *testing.B) {
			c := testcluster.New(b)
			m, w := c.Host("m"), c.Host("w")
			m.Ctl("swarm", "init")
			w.Join(m.Token("worker"), m)
			m.Ctl("volume", "create", "--node", "w", "data")
			for h, cores := range map[*testcluster.Host]string{w: node, m: others} {
				if out, err := exec.Command("taskset", "-apc", cores, fmt.Sprint(h.Pid())).CombinedOutput(); err != nil {
					b.Fatalf("taskset = %v: %s", err, out)
				}
			}
			data := volumePath(w, "data")
			for i := range size.files {
				dir := filepath.Join(data, fmt.Sprint(i/1000))
				err := os.MkdirAll(dir, 0o700)
				f, failed := os.Create(filepath.Join(dir, fmt.Sprint(i)))
				_, short := io.CopyN(f, rand.Reader, size.bytes)
				if err := errors.Join(err, failed, short, f.Close()); err != nil {
					b.Fatal(err)
				}
			}
			recipient, _ := ageKey(b)
			daemons := func() time.Duration { return processorTime(b, m) + processorTime(b, w) }
			var ours, theirs struct{ clock, cpu time.Duration }
			timed := func(cores, script string, clock, cpu *time.Duration) {
				ctl, begun := filepath.Join(testcluster.Bin(b), "wardenctl"), time.Now()
				cmd := exec.Command("taskset", "-c", cores, "sh", "-c", script+" >/dev/null", ctl, m.Sock, recipient, data)
				if out, err := cmd.CombinedOutput(); err != nil {
					b.Fatalf("%s = %v: %s", script, err, out)
				}
				*clock += time.Since(begun)
				*cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			}
			for b.Loop() {
				before := daemons()
				timed(others, `"$0" --host "unix://$1" volume backup --live -r "$2" data -`, &ours.clock, &ours.cpu)
				ours.cpu += daemons() - before
				timed(node, `tar -cS --xattrs -C "$3" . | age -r "$2"`, &theirs.clock, &theirs.cpu)
			}
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", w.Pid()))
			peak, _ := strconv.ParseFloat(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]), 64)
			b.ReportMetric(float64(size.files*size.bytes)*float64(b.N)/(1<<20)/ours.clock.Seconds(), "MiB/s")
			b.ReportMetric(theirs.clock.Seconds()/ours.clock.Seconds(), "of-tar|age")
			b.ReportMetric(theirs.cpu.Seconds()/ours.cpu.Seconds(), "of-tar|age-cpu")
			b.ReportMetric(peak/1024, "MiB-worker")
		})
	}
}
