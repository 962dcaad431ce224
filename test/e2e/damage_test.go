package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// cost says what the loss of a file or folder costs.
type cost int

const (
	nothing cost = iota // The task keeps running.
	theTask             // The task ends, and its service replaces it.
	// Another test harms it, or it holds other rows, or it is a task's own data.
	elsewhere
)

// costs has the parts of a worker's state directory. TASK is the ID of its task, and N a number.
// Package daemon harms the identity and the replicated state, and package process harms task.json.
var costs = map[string]cost{
	"lock": elsewhere, "joined": elsewhere, "identity": elsewhere,

	"network": elsewhere, "network/lock": nothing, "network/log": nothing, "network/socket": nothing, "network/wdfN": nothing,
	"network/ports.json": nothing,

	"tasks": elsewhere, "tasks/.layer-N": nothing, "tasks/images": nothing,

	"tasks/.volumes": elsewhere, "tasks/.volumes/data": elsewhere, "tasks/.volumes/data/data": elsewhere,
	"tasks/.volumes/data/labels.json": nothing, "tasks/.volumes/data/lock": nothing, "tasks/.volumes/data/zone": nothing,

	"tasks/TASK": theTask, "tasks/TASK/lock": theTask, "tasks/TASK/health.json": theTask, "tasks/TASK/health.sock": theTask,
	"tasks/TASK/exit.json.new": nothing, "tasks/TASK/stop.json.new": nothing,
	"tasks/TASK/attach.sock": nothing, "tasks/TASK/exec.sock": nothing, "tasks/TASK/log": nothing,
	"tasks/TASK/supervisor": nothing, "tasks/TASK/task.json": elsewhere,
}

// TestDamageAndExpiry harms the files of a running task, of its volume and of the network. Then
// it lets the issuing CA expire. Each time, the cluster mends itself or says what to do.
func TestDamageAndExpiry(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	managers, workers := b.Cluster(2, 1)
	m, w := managers[0], workers[0]
	// The lock in the volume lets the task start only when its predecessor has ended.
	m.Ctl("service", "create", "--name", "app", "--restart-delay", "0s", "--constraint", "node.role==worker", "--publish", "8080:80",
		"--mount", "type=volume,source=data,target=/mnt", "--health-cmd", "test -e /mnt/lock", "--health-interval", "200ms", "--health-start-period", "1m",
		"host", "sh", "-c", "echo started; exec flock -n /mnt/lock sleep 1000")
	running := func(not string) (id string) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			out := m.Ctl("service", "ps", "app", "--no-trunc", "--filter", "desired-state=running", "--format", "{{.ID}} {{.CurrentState}} {{.Error}}")
			if id, _, _ = strings.Cut(out, " "); id == not || !strings.Contains(out, "Running") {
				return errors.New(out)
			}
			if out, _, code := w.Try("status"); code != 0 {
				return errors.New(out)
			}
			return nil
		})
		return id
	}
	task := running("")
	path := func(row string) string { return filepath.Join(w.State(), strings.Replace(row, "TASK", task, 1)) }
	found := map[cost][]string{}
	classify := func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		name = strings.Replace(name, task, "TASK", 1)
		c, listed := costs[regexp.MustCompile(`[0-9]+$`).ReplaceAllString(name, "N")]
		if !listed {
			return fmt.Errorf("the table does not say what the loss of %s costs", name)
		}
		found[c] = append(found[c], name)
		if name == "identity" || name == "tasks/images" || name == "tasks/.volumes/data/data" {
			return fs.SkipDir
		}
		return nil
	}
	// A walk may meet a temporary file, for example while the task's health is being recorded.
	testcluster.Await(t, limit, func() error {
		clear(found)
		return fs.WalkDir(os.DirFS(w.State()), ".", classify)
	})

	for _, harm := range []func(path string) error{cutShort, os.RemoveAll} {
		w.Stop()
		for _, row := range found[nothing] {
			succeed(t, harm(path(row)))
		}
		w.Start()
		if now := running(""); now != task {
			t.Fatalf("task %s has replaced task %s", now, task)
		}
	}
	for _, row := range found[theTask] {
		w.Stop()
		succeed(t, os.RemoveAll(path(row)))
		w.Start()
		t.Logf("%s is missing", row)
		task = running(task)
	}

	// The advice for a node that has lost its key keeps the volume, and leaves a network that
	// works.
	w.Stop()
	m.Ctl("node", "rm", "--force", w.Name)
	succeed(t, errors.Join(os.RemoveAll(path("identity")), os.WriteFile(path("unfinished"), nil, 0o644)))
	w.Start()
	_, err := os.Stat(path("tasks/.volumes/data/data/lock"))
	succeed(t, err)
	w.Join(m.Token("worker"), m)
	running(task)
	awaitNoProblems(t, m)

	pass(3700*day, workers, managers...)
	var leader, follower *bed.Host
	testcluster.Await(t, limit, func() error {
		for i, h := range managers {
			out, stderr, _ := h.Try("status")
			if other := managers[1-i]; strings.Contains(stderr, "the issuing CA expired") && strings.Contains(stderr, "on the leader, "+other.Name+", run `wardenctl swarm ca --rotate-issuing`") {
				if strings.Contains(out, "warden recover") {
					t.Errorf("status on the follower suggests a recovery:\n%s", out)
				}
				leader, follower = other, h
				return nil
			}
		}
		return errors.New("no follower names the expired issuing CA and the leader")
	})
	leader.Ctl("swarm", "ca", "--rotate-issuing")
	testcluster.Await(t, 2*limit, func() error {
		if _, stderr, code := follower.Try("zone", "ls"); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
}

// cutShort halves a regular file, and leaves everything else alone.
func cutShort(path string) error {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	return os.Truncate(path, info.Size()/2)
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
