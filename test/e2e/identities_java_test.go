package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestJavaCallsHAProxy runs the second example of docs/run/identities.md, also across a rotation.
func TestJavaCallsHAProxy(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	testcluster.Need(t, "javac", "haproxy")
	m, dir := bed.New(t).Hosts([]string{"m1"})[0], t.TempDir()
	for _, file := range []string{"haproxy.cfg", "Call.java", "java.yml"} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(identitiesBlock(t, "`"+file+"`")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	steps := strings.Split(identitiesBlock(t, "by its host name"), "$ ")
	command, want, _ := strings.Cut(steps[2], "\n")
	call := func() error {
		if got, _ := m.Shell(dir, command+" 2>&1; true"); !strings.Contains(got+"\n", want) {
			return fmt.Errorf("%s printed\n%s\nwant %s%s", command, got, want, m.Ctl("service", "logs", "shop_api"))
		}
		return nil
	}
	initProdServer(t, m)
	shell(t, m, dir, steps[1])
	testcluster.Await(t, 5*limit, call)
	if host := strings.TrimSpace(m.Ctl("service", "inspect", "--format", "{{.Endpoint.Hostname}}", "shop_api")); !strings.Contains(command, "//"+host+":") {
		t.Errorf("service inspect shows the host name %q, want that of %s", host, command)
	}

	// Once both tasks have only the new CA, a call needs new versions of all three files.
	bundle := func(service string) string {
		return m.Ctl("service", "exec", service, "cat", "/run/identity/bundle.pem")
	}
	old := bundle("shop_app")
	m.Ctl("identity", "rotate", "--overlap", "0")
	testcluster.Await(t, 5*limit, func() error {
		if strings.Contains(bundle("shop_app")+bundle("shop_api"), old) {
			return fmt.Errorf("a task still trusts the old CA:\n%s", m.Ctl("identity", "status"))
		}
		return call()
	})
	testcluster.NoFailedTask(t, m.Ctl("service", "ps", "shop_api", "shop_app"))
}
