package replay

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/test/bed"
	"warden/test/testcluster"
)

var record = flag.Bool("record", false, "record the files that testdata lacks")

// TestRecordings checks that every release has its files. With -record, it makes the missing ones.
func TestRecordings(t *testing.T) {
	if last := releases[len(releases)-1]; last.applyVersion != warden.OldestVersion {
		t.Errorf("the newest release in the list has apply version %d, want %d", last.applyVersion, warden.OldestVersion)
	}
	// Each host gets the programs of a release, so the bed needs no build of this source.
	t.Setenv("WARDEN_TEST_BIN", t.TempDir())
	need := func(name, path string, recording func(*testing.T) any) {
		t.Run(name, func(t *testing.T) {
			if _, err := os.Stat(path); err == nil {
				return
			}
			if !*record {
				t.Fatalf("%s is missing: the package comment says how to record it", path)
			}
			t.Parallel()
			save(t, path, recording(t))
		})
	}
	for _, l := range lives() {
		need("log-"+l.name(), l.path(), func(t *testing.T) any { return recordLog(t, l) })
	}
	for _, r := range releases {
		need("managers-"+r.name, r.managersPath(), func(t *testing.T) any { return recordManagers(t, r) })
	}
}

// programs returns a folder with the release's warden and wardenctl, and with its build of
// testdata/dump.
func (r release) programs(t *testing.T) string {
	t.Helper()
	testcluster.Commit(t, r.commit)
	if out, err := exec.Command("../upgrade/build.sh", r.commit, "dump").CombinedOutput(); err != nil {
		t.Fatalf("building release %s: %v\n%s", r.name, err, out)
	}
	dir, err := filepath.Abs("../../bin/recorded/" + r.commit)
	check(t, err)
	return dir
}

// recordLog tells the story to a cluster that runs each release of l in turn, and returns the log
// of the manager m1. Between two releases, all daemons are killed.
func recordLog(t *testing.T, l life) (log []stretch) {
	s := newStage(t)
	var told string // the release whose steps the cluster has had
	var known []entry
	for _, r := range l {
		bin := r.programs(t)
		s.start(bin)
		s.tell(told, r.name)
		var export string
		if r.applyVersion >= warden.AuditVersion {
			export = s.hosts["m1"].Ctl("audit", "export")
		}
		s.kill()

		entries := dump(t, bin, s.hosts["m1"])
		sameCommand := func(a, b entry) bool { return a.Index == b.Index && bytes.Equal(a.Command, b.Command) }
		if len(entries) <= len(known) || !slices.EqualFunc(entries[:len(known)], known, sameCommand) {
			t.Fatalf("the log of release %s does not continue that of release %s", r.name, told)
		}
		if export != "" {
			checkCheckpoint(t, export, entries)
		}
		log = append(log, stretch{r.name, entries[len(known):]})
		told, known = r.name, entries
	}
	return log
}

// dump has the release in bin replay a copy of a stopped manager's log.
func dump(t *testing.T, bin string, h *bed.Host) (entries []entry) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("cp", "-a", h.State()+"/identity", h.State()+"/raft", dir).CombinedOutput(); err != nil {
		t.Fatalf("copying the state: %v\n%s", err, out)
	}
	cmd := exec.Command(filepath.Join(bin, "dump"), dir)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	check(t, err)
	check(t, gob.NewDecoder(bytes.NewReader(out)).Decode(&entries))
	return entries
}

// checkCheckpoint checks that the dump has passed through the audit root with which an export of
// the real daemon ends.
func checkCheckpoint(t *testing.T, export string, entries []entry) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(export), "\n")
	var last struct {
		Checkpoint string `json:"checkpoint"`
	}
	check(t, json.Unmarshal([]byte(lines[len(lines)-1]), &last))
	for _, e := range entries {
		tree, err := audit.TreeOf(parse[api.SnapshotHeader](e.Header).GetAudit())
		check(t, err)
		if tree.Size() > 0 && strings.Contains(last.Checkpoint, fmt.Sprintf("\n%d\n%v\n", tree.Size(), tree.Root())) {
			return
		}
	}
	t.Fatalf("no dumped command has the audit root of the daemon's checkpoint\n%s", last.Checkpoint)
}
