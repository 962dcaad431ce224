package e2e

import (
	"strings"
	"testing"

	"warden/test/testcluster"
)

// TestSecretsAsVariables follows a password and a template that inserts it through a rotation, an
// update and a zone's rule. The rule then goes through the charter of a guarded zone.
func TestSecretsAsVariables(t *testing.T) {
	w := newWorkday(t)
	m := w.manager
	w.cluster.Host("w2").Join(m.Token("worker"), m)
	refused := func(want string, try func(...string) (string, string, int), args ...string) {
		t.Helper()
		if _, stderr, code := try(args...); code == 0 || !strings.Contains(stderr, want) {
			t.Errorf("wardenctl %q = exit %d, %s; want %q", args, code, stderr, want)
		}
	}
	// The tasks print capitals, so that any output with the value itself is a leak.
	const show = `echo "$DB $URL" | tr a-z A-Z; exec sleep 1000`
	m.CtlIn("first-canary", "secret", "create", "db", "-")
	m.CtlIn(`db://{{secret "db"}}`+"\n", "secret", "create", "--template-driver", "golang", "url", "-")
	m.Ctl("service", "create", "--name", "app", "--secret", "source=db,env=DB", "--secret", "source=url,env=URL", "host", "sh", "-c", show)
	testcluster.AwaitOutput(t, m, `FIRST-CANARY DB://FIRST-CANARY\n`, "service", "logs", "--raw", "app")
	m.CtlIn("second-canary", "secret", "rotate", "db", "-")
	testcluster.AwaitOutput(t, m, `SECOND-CANARY DB://SECOND-CANARY\n`, "service", "logs", "--raw", "app")
	m.Ctl("service", "update", "--secret-add", "url", "app")
	testcluster.AwaitOutput(t, m, `^SECOND-CANARY \n$`, "service", "exec", "app", "sh", "-c", `echo "$DB $URL" | tr a-z A-Z`)
	if out := m.Ctl("service", "inspect", "app"); !strings.Contains(out, `"Env": "DB"`) || strings.Contains(out, "canary") {
		t.Errorf("service inspect shows\n%s\nwant the variable's name without its value", out)
	}
	testcluster.AwaitOutput(t, m, `Env:\s+DB`, "service", "inspect", "--pretty", "app")
	refused("both --env and secret", m.Try, "service", "update", "--env-add", "DB=x", "app")
	refused("a file of its own", m.Try, "service", "update", "--secret-add", "source=db,env=A", "--secret-add", "source=db,env=B", "app")

	_, stderr, code := m.Try("zone", "update", "--secret-env", "forbid", "default")
	if code != 0 || !strings.Contains(stderr, "cannot start new ones: app") {
		t.Errorf("zone update = exit %d, %s; want a warning about app", code, stderr)
	}
	testcluster.AwaitOutput(t, m, `default forbid\npci allow`, "zone", "ls", "--format", "{{.Name}} {{.SecretEnv}}")
	testcluster.AwaitOutput(t, m, `secret_env_forbidden`, "audit", "export")
	refused("--secret-env allow default", m.Try, "service", "create", "--name", "other", "--secret", "source=db,env=DB", "host", "true")

	w.signs(1, "", "secret create --zone pci pin", w.file("pin", "guarded-canary\n"))
	w.signs(1, "env", "service create --zone pci --name till --secret source=pin,env=DB host sh -c", show)
	w.prints("till", "GUARDED-CANARY ")
	owner := []string{"--guard-dir", w.dir + "/charters", "--sign-key", w.dir + "/signer"}
	_, stderr, code = m.Try(append([]string{"zone", "update", "--secret-env", "forbid", "pci"}, owner...)...)
	if code != 0 || !strings.Contains(stderr, "secret_env_forbidden") || !strings.Contains(stderr, "service till cannot start") {
		t.Errorf("zone update of a guarded zone = exit %d, %s; want the rule shown, and a warning about till", code, stderr)
	}
	testcluster.AwaitOutput(t, m, `"SecretEnv": "forbid"`, "zone", "inspect", "pci")
	refused("does not allow secrets as", w.Try, "service", "create", "--zone", "pci", "--name", "other",
		"--secret", "source=pin,env=DB", "host", "true")
}
