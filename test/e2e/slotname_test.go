package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
	"warden/test/testengine"
)

// namingServer answers with the host name of its task.
const namingServer = `daemon off;
master_process off;
user root;
pid /tmp/nginx.pid;
error_log stderr;
events {}
http {
    access_log off;
    server {
        listen 8443 ssl;
        ssl_certificate     /run/identity/svid.pem;
        ssl_certificate_key /run/identity/key.pem;
        return 200 $hostname;
    }
}
`

// TestHealthCheckOverTLS has curl verify nginx under the slot's name, on both executors.
func TestHealthCheckOverTLS(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	testcluster.TakeSlot(t)
	archive := exampleArchive(t, "tls")
	t.Run("without an engine", func(t *testing.T) {
		checkOverTLS(t, bed.New(t).Hosts([]string{"m1"})[0], "docker-archive:"+archive)
	})
	t.Run("on an engine", func(t *testing.T) {
		bed.NeedEngine(t)
		m := bed.New(t).Hosts([]string{"m1"}, bed.WithEngineOf(testengine.Installed(t)))[0]
		if out, err := exec.Command("docker", "--host", m.EngineHost(), "load", "--input", archive).CombinedOutput(); err != nil {
			t.Fatalf("docker load: %v\n%s", err, out)
		}
		checkOverTLS(t, m, exampleImage)
	})
}

func checkOverTLS(t *testing.T, m *bed.Host, image string) {
	const curl = "curl -fsS --cacert /run/identity/bundle.pem "
	conf := filepath.Join(t.TempDir(), "nginx.conf")
	if err := os.WriteFile(conf, []byte(namingServer), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("config", "create", "nginx.conf", conf)
	m.Ctl("network", "create", "back")
	m.Ctl("zone", "update", "--host-network", "allow", "default")
	// A task ends at the first check that fails or reaches another task, once nginx listens.
	check := `[ "$(` + curl + `"https://$WARDEN_SLOT_NAME:8443")" = "$HOSTNAME" ]`
	create := func(name string, flags ...string) {
		args := append([]string{"service", "create", "--detach=false", "--name", name, "--identity", "--config", "nginx.conf",
			"--hostname", "{{.Task.ID}}", "--health-cmd", check, "--health-interval", "200ms", "--health-start-interval", "200ms",
			"--health-start-period", "5m", "--health-retries", "1", "--update-order", "start-first", "--update-monitor", "1s"}, flags...)
		m.CtlFor(5*limit, append(args, image, "nginx", "-c", "/nginx.conf")...)
	}
	create("shop_web", "--network", "back")
	create("shop_edge", "--network", "host", "--mode", "global")
	m.CtlFor(5*limit, "service", "update", "--detach=false", "--force", "shop_web")
	testcluster.NoFailedTask(t, m.Ctl("service", "ps", "shop_web", "shop_edge"))

	_, said, _ := m.Try("service", "exec", "shop_web", "sh", "-c", curl+"https://localhost:8443")
	if !strings.Contains(said, "no alternative certificate subject name matches") {
		t.Errorf("curl https://localhost said %q, want a refusal of the name", said)
	}
}
