package upgrade

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestUpgradeMovesDNSToAChild has a task of the fourth release call its service by name: after the
// upgrade, and after the child was killed and stopped while no daemon runs.
func TestUpgradeMovesDNSToAChild(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	managers, _ := b.Cluster(1, 0, bed.WithPrograms(released(t, fourthRelease)))
	h := managers[0]
	b.Echo(h)
	h.Ctl("node", "update", "--availability", "active", h.Name)
	h.Ctl("network", "create", "--internal", "back")
	h.Ctl("service", "create", "--detach=false", "--name", "web", "--network", "back", "--env", "ECHO_TIMEOUT="+patience.String(),
		"host", bed.EchoPath, "serve", "web", "80")
	testcluster.Until(t, "the task serves", func() bool { return len(h.Servers("web")) == 1 })
	task, before := h.Servers("web")[0], h.Ctl("service", "ps", "--format", "{{.ID}} {{.DesiredState}}", "web")
	var hangUp func() error
	testcluster.Await(t, time.Minute, func() (err error) {
		_, hangUp, err = task.Open("web:80")
		return err
	})
	// awaitChild waits until a child other than old answers, and returns its PID on the host.
	awaitChild := func(old string) (pid string) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			out, err := h.Run("pgrep", "-f", "^warden internal-dns")
			if pid = strings.TrimSpace(out); err != nil || pid == old {
				return fmt.Errorf("the DNS child = %q, %v, want a new one", pid, err)
			}
			_, err = task.Call("tcp", "web:80")
			return err
		})
		return pid
	}

	h.Stop()
	h.Programs = testcluster.Bin(t)
	h.Start()
	child := awaitChild("")
	h.Stop()
	for _, signal := range []string{"-KILL", "-STOP"} {
		if out, err := h.Run("kill", signal, child); err != nil {
			t.Fatalf("kill %s = %v: %s", signal, err, out)
		}
		child = awaitChild(child)
	}
	h.Start()
	b.AwaitReady(h, 1)
	if now := h.Ctl("service", "ps", "--format", "{{.ID}} {{.DesiredState}}", "web"); now != before {
		t.Errorf("the tasks = %s, want %s", now, before)
	}
	if err := hangUp(); err != nil {
		t.Errorf("the task's connection broke: %v", err)
	}
}
