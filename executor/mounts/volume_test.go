package mounts_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/mounts"
	"warden/taskspec"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func needsRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounts need root")
	}
}

// TestFillingGoesOn checks that if a task dies while it fills a new volume, the next task finishes
// the job.
func TestFillingGoesOn(t *testing.T) {
	needsRoot(t)
	node, task := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}, t.TempDir()
	all := []taskspec.Mount{{Type: taskspec.MountVolume, Source: "data", Target: "/data"}}
	for attempt, fills := range []bool{true, true, false} {
		sources, err := node.Open(t.Context(), all, task)
		if err != nil {
			t.Fatal(err)
		}
		if got := sources[0].Fills(); got != fills {
			t.Errorf("attempt %d: Fills() = %v, want %v", attempt, got, fills)
		}
		if err := os.WriteFile(filepath.Join(node.Volumes, "data", "data", "part"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if attempt > 0 {
			if err := sources.Filled(); err != nil {
				t.Fatal(err)
			}
		}
		sources.Close()
	}
	// as if the data had been restored by hand
	if err := os.Remove(filepath.Join(node.Volumes, "data", "lock")); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := node.Remove(t.Context(), "data"); err != nil {
			t.Error(err)
		}
	}
	if left, err := os.ReadDir(node.Volumes); err != nil || len(left) > 0 {
		t.Errorf("Remove() left %v, %v", left, err)
	}
}

// TestFilledOnce checks that a second task that starts at the same time as the first does not fill
// the volume, even if the first had no files to copy. The first task may already have written to
// the volume.
func TestFilledOnce(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
	// empty
	volume := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: t.TempDir()}
	first := open(t, node, volume)
	came := make(chan mounts.Sources)
	go func() {
		sources, _ := node.Open(t.Context(), []taskspec.Mount{volume}, "")
		came <- sources
	}()
	select {
	case <-came:
		t.Error("a second task does not wait for the one that fills the volume")
	default:
	}
	fill(t, first)
	second := <-came
	defer second.Close()
	if len(second) != 1 || second[0].Fills() {
		t.Errorf("a second task fills the volume again: %v", second)
	}
}

// TestRestoredBeforeFirstTask checks that a volume is not filled if an operator restored data into
// it before the first task ran.
func TestRestoredBeforeFirstTask(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
	volume := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data"}
	open(t, node, volume).Close() // a task that could not start
	if err := os.WriteFile(filepath.Join(node.Volumes, "data", "data", "restored"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	next := open(t, node, volume)
	defer next.Close()
	if next[0].Fills() {
		t.Error("restored data is filled over")
	}
}

// TestDataOfAnotherZone checks that a host that joins another zone or cluster keeps its volumes but
// does not give them to tasks there. An operator discards the old data by removing the volume.
func TestDataOfAnotherZone(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
	of := func(cluster, zone string) taskspec.Mount {
		return taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data", Cluster: cluster, Zone: zone, Node: "w1"}
	}
	file := filepath.Join(node.Volumes, "data", "data", "file")
	open(t, node, of("", "")).Close() // creates a volume as versions did that recorded no zone
	open(t, node, of("one", "pci")).Close()
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ cluster, zone, want string }{{"one", "default", "volume data of this node has data of zone pci, "}, {"two", "pci", "data of zone pci of another cluster"}, {"", "", "zone pci"}} {
		_, err := node.Open(t.Context(), []taskspec.Mount{of(c.cluster, c.zone)}, "")
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "`wardenctl volume rm --force --node w1 data`") {
			t.Errorf("Open() for zone %s of cluster %s = %v, want %q and how to give the data up", c.zone, c.cluster, err, c.want)
		}
	}
	open(t, node, of("one", "pci")).Close()
	if _, err := os.Lstat(file); err != nil {
		t.Errorf("the data of zone pci: %v", err)
	}
	if err := node.Remove(t.Context(), "data"); err != nil {
		t.Fatal(err)
	}
	open(t, node, of("two", "default")).Close()
}

// open calls node.Open for the mounts and fails the test on an error.
func open(t *testing.T, node mounts.Node, all ...taskspec.Mount) mounts.Sources {
	t.Helper()
	sources, err := node.Open(t.Context(), all, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return sources
}

// TestFillingNotBegun checks that a start that fails before it begins to fill a volume does not
// make the next task fill it. Another task that uses the volume may have written to it in the
// meantime.
func TestFillingNotBegun(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
	volume := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data"}
	has := open(t, node, volume)
	if err := has.Filled(); err != nil {
		t.Fatal(err)
	}
	has.Close()
	open(t, node, volume).Close()
	if err := os.WriteFile(filepath.Join(node.Volumes, "data", "data", "mine"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	next := open(t, node, volume)
	defer next.Close()
	if next[0].Fills() {
		t.Error("a volume with data is filled again")
	}
}

// TestFillingWithSubpath checks that a task resumes filling a volume even if the task also mounts a
// subdirectory of that volume.
func TestFillingWithSubpath(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
	all := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/b"}
	part := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/a", Subpath: "part"}
	cut := open(t, node, all)
	if err := os.Mkdir(filepath.Join(node.Volumes, "data", "data", "part"), 0o700); err != nil {
		t.Fatal(err)
	}
	cut.Close()
	if _, err := node.Open(t.Context(), []taskspec.Mount{part}, ""); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Open(a folder of a volume that is filled in part) = %v, want %s", err, warden.CodeInvalid)
	}
	next := open(t, node, part, all)
	defer next.Close()
	if next[0].Fills() || !next[1].Fills() {
		t.Errorf("the folder is filled: %v, and the volume: %v, want the volume alone", next[0].Fills(), next[1].Fills())
	}
}

// TestFilledVolumeLasts simulates a power cut just after a volume was filled. The volume must then
// either be complete or be filled again.
func TestFilledVolumeLasts(t *testing.T) {
	testcluster.Need(t, "mkfs.ext4")
	needsRoot(t)
	disk, dir := filepath.Join(t.TempDir(), "disk"), t.TempDir()
	if err := errors.Join(os.WriteFile(disk, nil, 0o600), os.Truncate(disk, 64<<20)); err != nil {
		t.Fatal(err)
	}
	run := func(command ...string) {
		t.Helper()
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			// some machines have no loop devices, or no mkfs.ext4
			t.Skipf("%v: %v %s", command, err, out)
		}
	}
	run("mkfs.ext4", "-q", "-F", disk)
	run("mount", "-o", "loop", disk, dir)
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
	node := mounts.Node{Volumes: filepath.Join(dir, "volumes")}
	image := t.TempDir()
	const files = 150 // some are synced one by one, others together
	for i := range files {
		if err := os.WriteFile(filepath.Join(image, fmt.Sprint(i)), []byte("content"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	volume := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: image}
	fill(t, open(t, node, volume))

	data := filepath.Join(node.Volumes, "data", "data")
	f, err := os.Create(filepath.Join(data, "database"))
	if err != nil {
		t.Fatal(err)
	}
	const shutdown, withoutLog = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN: nothing more reaches the disk
	if err := errors.Join(f.Sync(), unix.IoctlSetPointerInt(int(f.Fd()), shutdown, withoutLog), f.Close(), unix.Unmount(dir, unix.MNT_DETACH)); err != nil {
		t.Fatal(err)
	}
	run("cp", disk, disk+"2") // other mount namespaces may still have the first disk mounted
	run("mount", "-o", "loop", disk+"2", dir)
	sources := open(t, node, volume)
	defer sources.Close()
	for i := range files {
		if got, err := os.ReadFile(filepath.Join(data, fmt.Sprint(i))); !sources[0].Fills() && string(got) != "content" {
			t.Fatalf("file %d of a volume that counts as filled has %q, %v", i, got, err)
		}
	}
}

// fill fills a new volume with the files at its target path.
func fill(t *testing.T, sources mounts.Sources) {
	t.Helper()
	defer sources.Close()
	s := sources[0]
	tree, err := s.Tree(mounts.IDs{})
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	root, err := s.Root()
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	same := func(uid, gid int) (int, int) { return uid, gid }
	if err := mounts.Attach(tree, s.Mount, &mounts.Filling{Volume: root, Owner: same, UID: -1}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(unix.Unmount(s.Target, unix.MNT_DETACH), sources.Filled()); err != nil {
		t.Fatal(err)
	}
}

// TestFullDisk checks that the error says that the disk is full when there is no room for a volume.
func TestFullDisk(t *testing.T) {
	needsRoot(t)
	dir := t.TempDir()
	if err := unix.Mount("test", dir, "tmpfs", 0, "mode=0700,nr_inodes=3"); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	node := mounts.Node{Volumes: dir}
	if _, err := node.Open(t.Context(), []taskspec.Mount{{Type: taskspec.MountVolume, Source: "data", Target: "/data"}}, t.TempDir()); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("Open() = %v, want %v", err, unix.ENOSPC)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("a volume that was not made left %v, %v", left, err)
	}
}

// On a guarded node, a slot that a manager chooses cannot spell the volume of another service.
func TestDataOfAnotherService(t *testing.T) {
	needsRoot(t)
	for _, c := range []struct {
		user                            string
		makerLiteral, userLiteral, want bool
	}{{"db", false, false, true}, {"web", true, true, true}, {"web", true, false, false}, {"web", false, true, false}} {
		node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
		m := taskspec.Mount{Type: taskspec.MountVolume, Source: "data-2", Target: "/data", Service: "db", Literal: c.makerLiteral}
		open(t, node, m).Close()
		m.Service, m.Literal = c.user, c.userLiteral
		opened, err := node.Open(t.Context(), []taskspec.Mount{m}, "")
		if err == nil {
			opened.Close()
		}
		if (err == nil) != c.want {
			t.Errorf("Open(%+v) = %v", c, err)
		}
	}
}

// A reader that comes first leaves an empty volume for the first writer to fill.
func TestTheFirstWriterFills(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
	for i, c := range []struct{ reads, fills bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		sources := open(t, node, taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data", ReadOnly: c.reads})
		if got, err := sources[0].Fills(), sources.Filled(); got != c.fills || err != nil {
			t.Errorf("task %d: Fills() = %v, Filled() = %v, want %v", i+1, got, err, c.fills)
		}
	}
}
