package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// templates: a task on the node w gets its own host name, environment and config. New versions of
// the template, and of the secret that it inserts, reach the task in place and with the template's
// signal.
func templates(t *testing.T, m, w *testcluster.Host) {
	m.CtlIn("one", "secret", "create", "tpl-key", "-")
	m.CtlIn(`{{env "NODE"}} {{.Service.Labels.tier}} {{secret "key"}}`+"\n", "config", "create", "--template-driver", "golang", "tpl.conf", "-")
	m.Ctl("service", "create", "--detach", "--name", "tpl", "--label", "tier=gold", "--constraint", "node.hostname=="+w.Name,
		"--hostname", "db-{{.Task.Slot}}", "--env", "NODE={{.Node.Hostname}}", "--env", "FORMAT={{.Name}}",
		"--secret", "source=tpl-key,target=key,on-change=none", "--config", "source=tpl.conf,on-change=signal:HUP",
		"host", "sh", "-c", `show() { echo "$(uname -n) $FORMAT $(stat -f -c %T /tpl.conf) $(cat /tpl.conf)"; }; trap show HUP; show; while :; do sleep 600 & wait; done`)
	defer m.Ctl("service", "rm", "tpl")
	awaitLine := func(config string) {
		t.Helper()
		want := "db-1 {{.Name}} tmpfs " + config + "\n"
		testcluster.Await(t, time.Minute, func() error {
			if out, stderr, _ := m.Try("service", "logs", "--raw", "tpl"); !strings.Contains(out, want) {
				return fmt.Errorf("the task says %q, %s; want %q", out, stderr, want)
			}
			return nil
		})
	}
	awaitLine(w.Name + " gold one")
	task := m.Ctl("service", "ps", "-q", "tpl")
	m.CtlIn("two", "secret", "rotate", "tpl-key", "-")
	awaitLine(w.Name + " gold two")
	m.CtlIn(`{{.Task.Slot}}:{{secret "key"}}`, "config", "rotate", "tpl.conf", "-")
	awaitLine("1:two")
	if now := m.Ctl("service", "ps", "-q", "tpl"); now != task {
		t.Errorf("the task was replaced: %s, before %s", now, task)
	}
}
