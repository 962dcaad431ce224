package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestMoveInSteps moves a node whose task is slow to stop. The steps come in order, and the task's
// secret is gone before a task of the next zone gets one. The node keeps its availability.
func TestMoveInSteps(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	managers, workers := b.Cluster(1, 2)
	m, w := managers[0], workers[0]
	m.Ctl("zone", "create", "pci")
	secret := func(name, zone string) {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(name+"-value"), 0o600); err != nil {
			t.Fatal(err)
		}
		m.Ctl("secret", "create", "--zone", zone, name, path)
	}
	secret("old", "default")
	secret("new", "pci")
	// so that the first worker has the task
	m.Ctl("node", "update", "--availability", "drain", workers[1].Name)
	m.Ctl("service", "create", "--detach=false", "--name", "old", "--secret", "old", "host", "sh", "-c", `trap "sleep 3; exit" TERM; while :; do sleep 0.1; done`)
	m.Ctl("service", "create", "--name", "new", "--zone", "pci", "--secret", "new", "host", "sleep", "1000")
	m.Ctl("node", "update", "--availability", "active", workers[1].Name)

	look := func() string {
		return strings.TrimSpace(m.Ctl("node", "ls", "--filter", "name="+w.Name, "--format", "{{.Zone}} {{.Moving}}"))
	}
	w.Pause() // The first step must last until the test has seen it.
	m.Ctl("node", "update", "--zone", "pci", w.Name)
	steps := []string{look()}
	w.Resume()
	testcluster.Await(t, limit, func() error {
		// The host's own processes: what each of them has as secrets.
		files, _ := w.Run("sh", "-c", "cat /proc/[0-9]*/root/run/secrets/* 2>/dev/null; true")
		if strings.Contains(files, "old-value") && strings.Contains(files, "new-value") {
			t.Errorf("the node has secrets of both zones after %q", steps)
		}
		if step := look(); !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
		if !strings.Contains(files, "new-value") {
			return fmt.Errorf("the task of zone pci has yet to start; steps so far: %q", steps)
		}
		return nil
	})
	all := []string{"default moving to pci: draining, 1 task left", "default moving to pci: wiping", "pci re-issuing the certificate", "pci"}
	// the short ones may pass between two looks
	order := slices.DeleteFunc(slices.Clone(all), func(step string) bool { return !slices.Contains(steps, step) })
	if !slices.Equal(steps, order) || steps[0] != all[0] || steps[len(steps)-1] != "pci" {
		t.Errorf("node ls showed %q, want what there is of %q", steps, all)
	}
	testcluster.AwaitRunning(t, m, "old", 1)

	m.Ctl("node", "update", "--availability", "pause", w.Name)
	m.Ctl("node", "update", "--detach=false", "--zone", "default", w.Name)
	if got := strings.TrimSpace(m.Ctl("node", "ls", "--filter", "name="+w.Name, "--format", "{{.Zone}} {{.Availability}}")); got != "default Pause" {
		t.Errorf("a paused node that was moved back is %q", got)
	}
}
