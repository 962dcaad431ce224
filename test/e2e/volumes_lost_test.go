package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/test/ptytest"
	"warden/test/testcluster"
)

// countsRuns returns the arguments that create a service which counts its starts in the volume
// data.
func countsRuns(name string, flags ...string) []string {
	args := strings.Fields("service create --detach --network host --stop-grace-period 1s --restart-delay 100ms --mount source=data,target=/mnt --name " + name)
	return append(append(args, flags...), "host", "sh", "-c", "echo >>/mnt/runs; echo run $(wc -l </mnt/runs) of $0; exec sleep 1000", name)
}

// awaitRuns waits until the host's volume has counted n starts.
func awaitRuns(t *testing.T, h *testcluster.Host, n int) {
	t.Helper()
	testcluster.Await(t, limit, func() error {
		runs, err := os.ReadFile(filepath.Join(h.State, "tasks/.volumes/data/data/runs"))
		if err == nil && len(runs) != n {
			return fmt.Errorf("the volume on %s has counted %d starts, want %d", h.Name, len(runs), n)
		}
		return err
	})
}

// awaitStatus waits until the output of `status` matches the pattern. The command must succeed if
// well is true, and fail otherwise. awaitStatus returns the words that the pattern's last group
// matches.
func awaitStatus(t *testing.T, m *testcluster.Host, well bool, pattern string) (command []string) {
	t.Helper()
	testcluster.Await(t, limit, func() error {
		out, _, code := m.Try("status")
		found := regexp.MustCompile(pattern).FindStringSubmatch(out)
		if found == nil || (code == 0) != well {
			return fmt.Errorf("status exits with %d, want well=%v and %q:\n%s", code, well, pattern, out)
		}
		command = strings.Fields(found[len(found)-1])
		return nil
	})
	return command
}

// typed runs wardenctl at a terminal, at which the user types the answer.
func typed(t *testing.T, m *testcluster.Host, answer string, args ...string) (string, error) {
	user, program := ptytest.Open(t)
	cmd := exec.CommandContext(t.Context(), filepath.Join(testcluster.Bin(t), "wardenctl"), append([]string{"--host", "unix://" + m.Sock}, args...)...)
	cmd.Stdin = program
	if _, err := user.WriteString(answer + "\n"); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

const (
	acceptHint  = "`wardenctl (service accept-empty db)`"
	confirmHint = "`wardenctl (volume confirm [^`]*)`"
)

// TestNoVolumeIsLostWithoutAWord: a database loses its volume, first because its node is removed,
// and then because the volume's folder is gone. Each time, the operator does what `status` says.
func TestNoVolumeIsLostWithoutAWord(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, w1, w2 := c.Host("m"), c.Host("w1"), c.Host("w2")
	m.Ctl("swarm", "init")
	w1.Join(m.Token("worker"), m)
	m.Ctl(countsRuns("db", "--constraint", "node.role==worker")...)
	awaitRuns(t, w1, 1)
	w2.Join(m.Token("worker"), m)
	recipient, _ := ageKey(t)
	archive := filepath.Join(t.TempDir(), "data.age")
	backUp := func(wantKept int, warnings ...string) (kept []string) {
		t.Helper()
		testcluster.AwaitRunning(t, m, "db", 1)
		_, stderr, code := m.Try("volume", "backup", "--live", "--recipient", recipient, "data", archive)
		kept, _ = filepath.Glob(archive + ".kept-*")
		lacks := func(warning string) bool { return !strings.Contains(stderr, warning) }
		if code != 0 || len(kept) != wantKept || strings.Count(stderr, "warning:") != len(warnings) || slices.ContainsFunc(warnings, lacks) {
			t.Fatalf("volume backup = exit %d, %s, and keeps %q; want %d kept files, and the warnings %q", code, stderr, kept, wantKept, warnings)
		}
		return kept
	}
	backUp(0)
	backUp(0)
	good, _ := os.ReadFile(archive)

	if out, err := typed(t, m, "n", "node", "rm", "--force", "w1"); err == nil || !strings.Contains(out, "db: volume data") {
		t.Fatalf("node rm with the answer no = %v, %s; want a refusal that names db", err, out)
	}
	if out, err := typed(t, m, "n", "node", "rm", "--compromised", "w1"); err != nil || !strings.Contains(out, "service db loses volume data") {
		t.Fatalf("node rm --compromised = %v, %s; want a removal without a question that names db", err, out)
	}
	awaitRuns(t, w2, 1)
	backUp(1, "Unless you have restored the volume since, this backup lacks the lost data", "kept the earlier backup")
	if kept, err := os.ReadFile(backUp(1, "lacks the lost data")[0]); !slices.Equal(kept, good) {
		t.Errorf("after two nights, the kept file is not the archive from before the loss (%v)", err)
	}
	m.Ctl(awaitStatus(t, m, false, "db.1 got an empty volume on node w2: volume data was on node w1, which was removed.*"+acceptHint)...)
	awaitStatus(t, m, true, "")

	folder := filepath.Join(w2.State, "tasks/.volumes/data")
	rename := func(from, to string) {
		t.Helper()
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	restartWithout := func(aside string) {
		t.Helper()
		testcluster.AwaitRunning(t, m, "db", 1)
		rename(folder, filepath.Join(w2.State, aside))
		m.Ctl("service", "update", "--detach", "--force", "db")
	}
	restartWithout("first")
	m.Ctl(awaitStatus(t, m, false, "db.1 got an empty volume on node w2: .*does not have it any more.*"+acceptHint)...)
	awaitRuns(t, w2, 1)
	backUp(2, "kept the earlier backup") // The loss is accepted, and the node is the same.

	m.Ctl("zone", "update", "--lost-volume", "wait", "default")
	restartWithout("second")
	awaitStatus(t, m, false, "db.1 has lost its data.*The task waits")
	rename(filepath.Join(w2.State, "second"), folder)
	awaitRuns(t, w2, 2)
	awaitStatus(t, m, true, "")
	restartWithout("third")
	m.Ctl(awaitStatus(t, m, false, "The task waits.*"+acceptHint)...)
	awaitRuns(t, w2, 1)
	awaitStatus(t, m, true, "")

	// The first host returns with the first data, after the second one has gone.
	if _, stderr, code := w2.Try("swarm", "leave"); code != 0 || !strings.Contains(stderr, "until you remove the node: data") {
		t.Fatalf("swarm leave = %d, %s; want a warning that names the volume", code, stderr)
	}
	if out, err := typed(t, m, "y", "node", "rm", "--force", "w2"); err != nil || !strings.Contains(out, "service db loses volume data, and waits") {
		t.Fatalf("node rm with the answer yes = %v, %s", err, out)
	}
	testcluster.Await(t, limit, func() error {
		if _, stderr, code := w1.Try("swarm", "join", "--token", m.Token("worker"), m.Address); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	confirm := awaitStatus(t, m, false, confirmHint)
	testcluster.AwaitOutput(t, m, `local +data +w1 +claimed`, "volume", "ls")
	if _, stderr, code := m.Try("volume", "confirm", "--node", "m", "data"); code == 0 || !strings.Contains(stderr, "does not claim") {
		t.Errorf("confirming what no node claims = %d, %s; want a refusal", code, stderr)
	}
	m.Ctl(confirm...)
	awaitRuns(t, w1, 2)
	awaitStatus(t, m, true, "")
}

// TestARebuiltZoneFindsItsVolumes: an empty host joins the new cluster first, and does not get the
// database.
func TestARebuiltZoneFindsItsVolumes(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	w1 := z.join(z.Host("w1"), z.m)
	z.alice.Ctl(countsRuns("db", "--zone", "pci")...)
	awaitRuns(t, w1, 1)
	z.m.Kill()

	m2 := z.manager("m2")
	alice := z.login(m2, "alice", "--role admin", "WARDEN_GUARD_DIR="+z.folder)
	alice.says(0, "service db waits", "zone push pci")
	alice.does("zone update --lost-volume wait pci")
	z.join(z.Host("empty"), m2)
	w1.Ctl("swarm", "leave", "--force")
	z.join(w1, m2)
	confirm := awaitStatus(t, m2, false, confirmHint)
	alice.says(0, "Pending.*a node may have data of volume data", "service ps --no-trunc db")
	alice.Ctl(confirm...)
	awaitRuns(t, w1, 2)
	awaitStatus(t, m2, true, "")
}

// TestAVolumeThatIsNewerThanTheBackup: the service is created again after the restore, and waits
// for the operator instead of starting empty on the node that sorts first.
func TestAVolumeThatIsNewerThanTheBackup(t *testing.T) {
	t.Parallel()
	c, dir := testcluster.New(t), t.TempDir()
	m, w := c.Host("m"), c.Host("w")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	key, backup := filepath.Join(dir, "key"), filepath.Join(dir, "backup")
	if err := os.WriteFile(key, []byte(m.Ctl("backup", "key", "-q")), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("backup", "create", backup)
	m.Ctl(countsRuns("db", "--constraint", "node.role==worker")...)
	awaitRuns(t, w, 1)
	m.Stop()
	if err := errors.Join(os.RemoveAll(filepath.Join(m.State, "raft")), os.RemoveAll(filepath.Join(m.State, "identity"))); err != nil {
		t.Fatal(err)
	}
	restore := exec.CommandContext(t.Context(), filepath.Join(testcluster.Bin(t), "warden"),
		"restore", "-i", key, "--state-dir", m.State, "--listen", m.Address, backup)
	if out, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("restore = %v, %s", err, out)
	}
	m.Start()
	testcluster.AwaitOutput(t, m, "Waiting", "node", "ls")
	m.Ctl("node", "approve", "--all")
	confirm := awaitStatus(t, m, false, confirmHint)
	m.Ctl(countsRuns("db")...)
	m.Ctl("swarm", "resume")
	awaitStatus(t, m, false, "service db creates no volumes")
	m.Ctl(confirm...)
	awaitRuns(t, w, 2)
	if _, stderr, code := m.Try("backup", "create", "--quiet", backup); code != 0 || !strings.Contains(stderr, "kept the earlier backup") {
		t.Errorf("backup create = exit %d, %s; want the file from before the restore kept", code, stderr)
	}
}

// TestARebuiltZoneKeepsServicesApart: two services have volumes of the same name on two hosts. Each
// gets its own data back.
func TestARebuiltZoneKeepsServicesApart(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	w1 := z.join(z.Host("w1"), z.m)
	z.alice.Ctl(countsRuns("db1", "--zone", "pci")...)
	awaitRuns(t, w1, 1)
	w2 := z.join(z.Host("w2"), z.m)
	testcluster.AwaitOutput(t, z.m, "w2 .*Ready", "node", "ls")
	z.alice.Ctl(countsRuns("db2", "--zone", "pci")...)
	awaitRuns(t, w2, 1)
	z.m.Kill()

	m2 := z.manager("m2")
	alice := z.login(m2, "alice", "--role admin", "WARDEN_GUARD_DIR="+z.folder)
	alice.says(0, "service db2 waits", "zone push pci")
	for _, w := range []*testcluster.Host{w1, w2} {
		w.Ctl("swarm", "leave", "--force")
		z.join(w, m2)
		testcluster.AwaitOutput(t, m2, `data +`+w.Name+` +claimed`, "volume", "ls")
	}
	_, stderr, code := alice.Try("volume", "confirm", "--node", "w2", "data")
	if code == 0 || !strings.Contains(stderr, "`wardenctl volume confirm --node w2 --for db2.1 data`") {
		t.Fatalf("confirming what two services wait for = %d, %s; want a refusal with the commands", code, stderr)
	}
	alice.does("volume confirm --node w2 --for db2.1 data")
	awaitRuns(t, w2, 2)
	awaitStatus(t, m2, false, "service db1 creates no volumes")
	alice.says(0, "Pending.*a node may have data of volume data", "service ps --no-trunc db1")
	alice.does("volume confirm --node w1 data")
	awaitRuns(t, w1, 2)
	awaitStatus(t, m2, true, "")
	testcluster.AwaitOutput(t, m2, `data +w2 +db2 `, "volume", "ls")
	testcluster.AwaitOutput(t, m2, `"create volume".*"confirmed".*"slot"`, "audit", "export")
}

// TestARecoveryNamesLostVolumes: the lost manager has a database. The operator lets it start empty,
// or asks it to wait, either with the recovery or after reading the recovery's report.
func TestARecoveryNamesLostVolumes(t *testing.T) {
	t.Parallel()
	const wait = "--lost-volume=wait"
	for name, runs := range map[string][][]string{"empty": {nil}, "wait": {{wait}}, "afterwards": {nil, {wait}}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := testcluster.New(t)
			m, lost := c.Host("m"), c.Host("lost")
			m.Ctl("swarm", "init")
			lost.Join(m.Token("manager"), m)
			testcluster.AwaitOutput(t, m, "lost .*Ready.*Reachable", "node", "ls")
			m.Ctl("node", "update", "--availability", "pause", "m")
			m.Ctl("node", "update", "--availability", "active", "lost")
			m.Ctl(countsRuns("db")...)
			awaitRuns(t, lost, 1)
			m.Ctl("node", "update", "--availability", "active", "m")
			lost.Kill()
			m.Stop()

			for _, args := range append([][]string{{"--dry-run"}}, runs...) {
				out, code := recoverer(t, m, "", args...)
				if code != 0 || !strings.Contains(out, "service db loses volume data") ||
					strings.Contains(out, "warden recover --lost-volume wait") == slices.Contains(args, wait) {
					t.Errorf("recover %v = exit %d, %s; want the loss, and how to prevent an empty start", args, code, out)
				}
				if name == "afterwards" && slices.Contains(args, wait) && strings.Contains(out, "revoked") {
					t.Errorf("the repeated recovery says %s; want nothing revoked", out)
				}
			}
			if out, code := recoverer(t, m, "", wait, "--dry-run"); (code == 0) != (name == "empty") {
				t.Errorf("one more recovery = exit %d, %s; want a refusal if the zone waits already", code, out)
			}
			m.Start()
			if name == "empty" {
				awaitRuns(t, m, 1)
				awaitStatus(t, m, false, "db.1 got an empty volume on node m: volume data was on node lost, which was removed")
				return
			}
			accept := awaitStatus(t, m, false, "volume data was on node lost.*The task waits.*"+acceptHint)
			testcluster.AwaitOutput(t, m, "Pending.*volume data was on node lost", "service", "ps", "--no-trunc", "db")
			m.Ctl(accept...)
			awaitRuns(t, m, 1)
			c.Machine("auditor").Ctl("-H", "unix://"+m.Sock, "audit", "verify")
			var apiCAs []string
			recoveries := regexp.MustCompile(`"recover cluster".*"api_ca":([^,}]*)`)
			for _, found := range recoveries.FindAllStringSubmatch(m.Ctl("audit", "export"), -1) {
				apiCAs = append(apiCAs, found[1])
			}
			if len(slices.Compact(apiCAs)) != 1 {
				t.Errorf("the recoveries have set the API CAs %q, want one", apiCAs)
			}
		})
	}
}

// TestAnExpulsionNamesLostVolumes: a node with a database misses the deadline of a root rotation.
func TestAnExpulsionNamesLostVolumes(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, w := c.Host("m"), c.Host("w")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	m.Ctl("node", "update", "--availability", "pause", "m")
	m.Ctl(countsRuns("db")...)
	awaitRuns(t, w, 1)
	m.Ctl("node", "update", "--availability", "active", "m")
	w.Kill()
	m.Ctl("swarm", "ca", "--rotate", "-d", "--deadline", "1s", "--on-deadline", "expel")
	awaitRuns(t, m, 1)
	awaitStatus(t, m, false, "db.1 got an empty volume on node m: volume data was on node w, which was removed")
	if !regexp.MustCompile("missed the deadline.*service db loses volume data").MatchString(c.Said()) {
		t.Error("the log of the expulsion does not name the service that loses its volume")
	}
}
