package upgrade

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/audit"
	"warden/guard"
	"warden/guard/ledger"
	"warden/guard/signer"
	"warden/remote"
	"warden/store"
	"warden/store/auditlog"
	"warden/test/testcluster"
)

// storedPassword is the value of the guarded secret app_password.
const storedPassword = "hunter2"

// store kills the first manager, and copies into dir the files of that manager, the guarded node
// and the operator. It then starts the manager again.
func (c *secured) store(dir string) {
	c.t.Helper()
	m := c.m[0]
	// Each change brings the first snapshot nearer.
	testcluster.Await(c.t, time.Minute, func() error {
		m.Ctl("node", "update", "--label-add", "at="+warden.NewID(), "w1")
		if found, _ := filepath.Glob(filepath.Join(m.State, "raft/snapshots/*/state")); len(found) == 0 {
			return errors.New("m1 has no snapshot")
		}
		return nil
	})
	// The stored manager must be able to elect itself.
	for _, h := range c.m[1:] {
		testcluster.AwaitSuccess(c.t, m, "node", "demote", h.Name)
		testcluster.AwaitOutput(c.t, h, `Role: +worker`, "status")
	}
	c.rotate("second")
	c.file("audit.jsonl", m.Ctl("audit", "export"))
	c.file("audit.key", m.Ctl("audit", "key"))
	c.file("unlock-key", c.key)
	m.Kill()
	const script = `set -e; rm -rf "$0"; mkdir -p "$0/identity" "$0/node" "$0/operator"
		cp -r "$1/raft" "$3/unlock-key" "$0"; cp "$1/identity/node.key" "$0/identity"
		cp -r "$2/guard" "$2/identity/zone.key" "$0/node"
		for f in config charters cluster.age backup.key root.pem audit.jsonl audit.key; do cp -r "$3/$f" "$0/operator"; done`
	if out, err := exec.Command("sh", "-c", script, dir, m.State, c.g.State, c.dir).CombinedOutput(); err != nil {
		c.t.Fatalf("copying the files: %v\n%s", err, out)
	}
	c.start(m)
}

// TestStoredFiles opens the files that a release left on a guarded node and on an operator's
// machine. With the flag -write, TestUpgradeWithRenewals has the last release write them.
func TestStoredFiles(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"third-release", "fourth-release", "fifth-release", "sixth-release"} {
		t.Run(release, func(t *testing.T) { openStoredFiles(t, filepath.Join("testdata", release)) })
	}
}

func openStoredFiles(t *testing.T, stored string) {
	dir := copyStored(t, stored)
	in := func(name string) string { return filepath.Join(dir, name) }

	zone, err := signer.OpenZone(in("operator/charters"), "pci")
	if err != nil {
		t.Fatal(err)
	}
	if orders, values := zone.Missing(); len(orders)+len(values) > 0 {
		t.Errorf("the signer's folder lacks the orders %v and the values %v", orders, values)
	}
	keys, err := guard.ParseKeys(read(t, in("node/zone.key")))
	if err != nil {
		t.Fatal(err)
	}
	pin, err := guard.ParsePin(strings.Fields(string(read(t, in("node/guard/pin"))))[1])
	if err != nil {
		t.Fatal(err)
	}
	node := ledger.Open(in("node/guard/ledger"), pin, keys)
	charter := node.Charter()
	if err := node.Trouble(); err != nil || charter.Length() < 5 || charter.Pin() != zone.Charter().Pin() {
		t.Fatalf("the node's charter has %d entries and the pin %s (%v), want the signer's pin %s", charter.Length(), charter.Pin(), err, zone.Charter().Pin())
	}
	for _, o := range charter.AllOrders() {
		if err := charter.CheckRunnable(o); err != nil {
			t.Errorf("CheckRunnable(an order of %s) = %v", o.Service, err)
		}
	}
	if tasks := node.Bound(func(string) bool { return true }); len(tasks) != 2 {
		t.Errorf("the node has records of %d tasks, want 2", len(tasks))
	}
	line := charter.Value(false, "app_password", 1)
	sealed, err := zone.Value(guard.HashOf(line.GetHash()))
	if err != nil {
		t.Fatal(err)
	}
	value, err := keys.Open(line, sealed)
	if err != nil {
		t.Fatal(err)
	}
	_ = value.Use(func(b []byte) error {
		if string(b) != storedPassword {
			t.Errorf("the guarded secret is %q, want %q", b, storedPassword)
		}
		return nil
	})

	contexts, _ := filepath.Glob(in("operator/config/contexts/*.json"))
	if len(contexts) != 1 {
		t.Fatalf("the operator has the contexts %q, want one", contexts)
	}
	if c, err := remote.Parse(read(t, contexts[0])); err != nil || len(c.Endpoints()) == 0 {
		t.Errorf("Parse(the operator's context) = %v, want a context with managers", err)
	}
	out, err := exec.Command(filepath.Join(testcluster.Bin(t), "warden"), "backup", "verify", in("operator/cluster.age"),
		"--identity", in("operator/backup.key"), "--root", in("operator/root.pem")).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "The file is whole") {
		t.Errorf("backup verify = %v\n%s", err, out)
	}
	(&operator{t: t, tool: testcluster.NewTool(t)}).Ctl("audit", "verify", in("operator/audit.jsonl"), "--key", in("operator/audit.key"))
}

// checkAudit compares a stored manager's audit log with the export that the release has made.
func checkAudit(t *testing.T, s *store.Store, export []byte) {
	t.Helper()
	var want [][]byte
	_, err := audit.Verify(bytes.NewReader(export), audit.Options{Trust: func(audit.Key) bool { return true },
		Record: func(_ uint64, line []byte) { want = append(want, bytes.Clone(line)) }})
	if err != nil || len(want) < 20 {
		t.Fatalf("Verify(the export) = %v with %d records", err, len(want))
	}
	var got [][]byte
	err = s.Audit().Scan(t.Context(), auditlog.Range{To: uint64(len(want))}, func(_ uint64, line []byte) error {
		got = append(got, bytes.Clone(line))
		return nil
	})
	if err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("Scan() = %v with\n%s\nthe release exported\n%s", err, bytes.Join(got, []byte("\n")), export)
	}
}

// copyStored copies a folder of testdata, and makes the copy private, because git keeps no modes.
func copyStored(t *testing.T, stored string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(stored)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("chmod", "-R", "go=", dir).CombinedOutput(); err != nil {
		t.Fatalf("chmod: %v\n%s", err, out)
	}
	return dir
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
