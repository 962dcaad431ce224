package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestTasksStayWhileAManagerHangs: a manager hangs until a worker has given up its session. The
// worker is well, and keeps its task.
func TestTasksStayWhileAManagerHangs(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	for _, managers := range []int{1, 3} {
		t.Run(fmt.Sprint(managers), func(t *testing.T) {
			t.Parallel()
			c := &six{Cluster: testcluster.New(t)}
			m, w := c.Host("m1"), c.Host("w1")
			m.Ctl("swarm", "init")
			w.Join(m.Token("worker"), m)
			m.Ctl("service", "create", "--name", "app", "host", "sleep", "1000")
			testcluster.AwaitRunning(t, m, "app", 1)
			for i := 2; i <= managers; i++ {
				c.Host(fmt.Sprint("m", i)).Join(m.Token("manager"), m)
			}
			testcluster.Await(t, time.Minute, func() error {
				if out := m.Ctl("node", "ls"); strings.Count(out, "Reachable") != managers-1 {
					return fmt.Errorf("not all managers vote:\n%s", out)
				}
				return nil
			})
			before, hung := m.Ctl("service", "ps", "-q", "app"), m.ID()

			m.Signal(syscall.SIGSTOP)
			defer m.Signal(syscall.SIGCONT)
			testcluster.Await(t, time.Minute, func() error {
				out, _, _ := w.Try("status", "--format", "{{.SessionManager}}")
				if at := strings.TrimSpace(out); at == hung || at == "" && managers > 1 {
					return fmt.Errorf("the worker's session is with %q", at)
				}
				return nil
			})
			m.Signal(syscall.SIGCONT)
			c.awaitReady(t, m, managers+1)
			if after := m.Ctl("service", "ps", "-q", "app"); after != before {
				t.Errorf("the task was replaced:\n%s", m.Ctl("service", "ps", "app"))
			}
		})
	}
}
