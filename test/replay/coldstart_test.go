package replay

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
	"warden/api"
	"warden/test/bed"
	"warden/test/testcluster"
)

// killed is what three managers of a release had on their disks when they were killed.
type killed struct {
	At    time.Time
	Disks map[string][]file // the state directory of each host
}

type file struct {
	Path string
	Mode fs.FileMode
	Data []byte
}

// managerNames lists the managers in the order that gives them their recorded addresses.
var managerNames = []string{"m1", "m2", "m3"}

func (r release) managersPath() string { return filepath.Join("testdata/managers", r.name+".gob.zst") }

// recordManagers makes a cluster of three managers of a release, and kills it. Its service waits
// for a node with a label, so that the disks have no files of tasks.
func recordManagers(t *testing.T, r release) killed {
	programs, b := bed.WithPrograms(r.programs(t)), bed.New(t)
	var m []*bed.Host
	for _, name := range managerNames { // Bed.Cluster would give out the addresses in any order.
		h := b.Host(name, programs)
		h.Start()
		m = append(m, h)
	}
	b.Form(m, nil)
	m[0].Ctl("zone", "create", "prod")
	if _, stderr, code := m[0].TryIn("stored", "secret", "create", "--zone", "default", "password", "-"); code != 0 {
		t.Fatal(stderr)
	}
	m[0].Ctl("service", "create", "--name", "web", "--secret", "password", "--constraint", "node.labels.web==yes",
		"host", "/bin/sh", "-c", `trap exit TERM; echo "password: $(cat /run/secrets/password)"; sleep 1d & wait`)
	for _, h := range m {
		testcluster.AwaitOutput(t, h, "web", "service", "ps", "web")
	}
	for _, h := range m {
		h.Pause() // No manager may see another one die.
	}
	k := killed{time.Now().UTC(), map[string][]file{}}
	for _, h := range m {
		h.Kill()
		disk := os.DirFS(h.State())
		check(t, fs.WalkDir(disk, ".", func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := d.Info()
			if err != nil {
				return err
			}
			f := file{Path: path, Mode: info.Mode()}
			if f.Mode.IsRegular() {
				f.Data, err = fs.ReadFile(disk, path)
			}
			if f.Mode.IsRegular() || f.Mode.IsDir() {
				k.Disks[h.Name] = append(k.Disks[h.Name], f)
			}
			return err
		}))
	}
	return k
}

// revive returns hosts that have the recorded disks and addresses, and whose daemons do not run.
// Their clocks show the given time after the kill, whatever today's date is.
func revive(t *testing.T, r release, after time.Duration) (b *bed.Bed, m []*bed.Host) {
	b = bed.New(t)
	k := load[killed](t, r.managersPath())
	for _, name := range managerNames {
		h := b.Host(name)
		h.Skew(time.Until(k.At.Add(after)))
		for _, f := range k.Disks[name] {
			if path := filepath.Join(h.State(), f.Path); f.Mode.IsDir() {
				check(t, os.MkdirAll(path, f.Mode.Perm()))
			} else {
				check(t, os.WriteFile(path, f.Data, f.Mode.Perm()))
			}
		}
		m = append(m, h)
	}
	return b, m
}

// TestColdStart starts all managers of each release's killed cluster with this source's daemon.
func TestColdStart(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			b, m := revive(t, r, time.Hour)
			for _, h := range m {
				h.Start()
			}
			b.AwaitReady(m[0], len(m))
			checkUpgraded(t, m...)
		})
	}
}

// The raise needs the managers' reports, and a report needs a valid certificate.
func TestColdStartWithExpiredCertificates(t *testing.T) {
	t.Parallel()
	oldest, newestThatPauses := releases[0], releases[len(releases)-2]
	for _, r := range []release{oldest, newestThatPauses} {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			b, m := revive(t, r, 2*warden.LeafTTLDefault)
			for _, h := range m {
				h.Start()
			}
			b.AwaitReady(m[0], len(m))
			checkUpgraded(t, m...)
		})
	}
}

// TestColdStartWithDeadManager is like TestColdStart, but m3 never returns. A cluster of the last
// release can remove m3. An older cluster accepts no change, and needs `warden recover`.
func TestColdStartWithDeadManager(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			b, m := revive(t, r, time.Hour)
			m[0].Start()
			m[1].Start()
			checkStored(t, m[0])
			checkStored(t, m[1])
			awaitApplyVersion(t, m[0], r.applyVersion)
			if r.applyVersion >= warden.OldestVersion {
				testcluster.AwaitSuccess(t, m[0], "zone", "create", "test")
				testcluster.AwaitSuccess(t, m[0], "node", "rm", "--force", "m3")
				checkUpgraded(t, m[0], m[1])
				return
			}
			for _, h := range m[:2] {
				awaitPause(t, h, "zone", "create", "test")
			}
			m[0].Kill()
			m[1].Kill()
			if _, err := m[0].Shell(b.Dir, "warden recover"); err != nil {
				t.Fatal(err)
			}
			m[0].Start()
			checkUpgraded(t, m[0])
		})
	}
}

// awaitPause waits until the refusal of a change names m3 as the only manager that is missing.
func awaitPause(t *testing.T, h *bed.Host, change ...string) {
	t.Helper()
	testcluster.Await(t, time.Minute, func() error {
		_, stderr, code := h.Try(change...)
		if code == 0 {
			t.Fatalf("%s: wardenctl %q succeeded, want a refusal", h.Name, change)
		}
		if !strings.Contains(stderr, "[unsupported]") || !strings.Contains(stderr, "m3") {
			return fmt.Errorf("%s: wardenctl %q = %s, want [unsupported] and the name m3", h.Name, change, stderr)
		}
		return nil
	})
}

// checkStored checks that a manager lists the recorded objects.
func checkStored(t *testing.T, h *bed.Host) {
	t.Helper()
	for kind, name := range map[string]string{"zone": "prod", "secret": "password", "service": "web"} {
		testcluster.AwaitOutput(t, h, `\b`+name+`\b`, kind, "ls")
	}
}

// checkUpgraded checks that the cluster of these managers has today's rules, gives a task the
// stored secret, and takes changes.
func checkUpgraded(t *testing.T, m ...*bed.Host) {
	t.Helper()
	for _, h := range m {
		awaitApplyVersion(t, h, warden.ApplyVersion)
		checkStored(t, h)
	}
	testcluster.AwaitSuccess(t, m[0], "node", "update", "--availability", "active", "--label-add", "web=yes", "m1")
	testcluster.AwaitOutput(t, m[0], "password: stored", "service", "logs", "web")
	if _, stderr, code := m[len(m)-1].TryIn("rotated", "secret", "rotate", "password", "-"); code != 0 {
		t.Fatalf("wardenctl secret rotate = exit %d\n%s", code, stderr)
	}
	testcluster.AwaitOutput(t, m[0], "password: rotated", "service", "logs", "web")
	// The command fails unless every manager's copy of the audit log is the same.
	testcluster.Await(t, time.Minute, func() error {
		out, err := m[0].Shell("/", "wardenctl audit verify")
		if err == nil && strings.Count(out, " same") != len(m) {
			return fmt.Errorf("wardenctl audit verify = %s, want %d equal copies", out, len(m))
		}
		return err
	})
}

// awaitApplyVersion waits until a manager answers with a cluster record of the apply version.
func awaitApplyVersion(t *testing.T, h *bed.Host, want uint32) {
	t.Helper()
	conn, err := grpc.NewClient("unix://"+h.Socket(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	defer conn.Close()
	testcluster.Await(t, time.Minute, func() error {
		reply, err := api.NewControlClient(conn).List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_CLUSTER})
		if err != nil {
			return err
		}
		if got := reply.GetObjects()[0].GetCluster().GetApplyVersion(); got != want {
			return fmt.Errorf("%s: the cluster has apply version %d, want %d", h.Name, got, want)
		}
		return nil
	})
}
