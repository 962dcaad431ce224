package hosts

import (
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"warden/internal/releases"
	"warden/test/testcluster"
)

// keptPrograms is the folder in which TestPackage leaves a copy of the installed programs.
const keptPrograms = "/opt/bin"

// await runs a script until it succeeds and prints the text.
func await(t *testing.T, text, script string) {
	t.Helper()
	t.Log(script)
	testcluster.Await(t, time.Minute, func() error {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil || !strings.Contains(string(out), text) {
			return fmt.Errorf("%s = %q, %v, want success and %q", script, out, err, text)
		}
		return nil
	})
}

// publishImage starts a registry with an image of busybox, and returns the image's name. The image
// also has a program at the path of chronyd, for which a host with AppArmor has a profile.
func publishImage(t *testing.T) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	shell(t, `cd "$1"; mkdir -p bin usr/sbin; cp /usr/bin/busybox bin/; bin/busybox --install bin
		printf '#!/bin/sh\ncat /site.conf\n' >usr/sbin/chronyd; chmod +x usr/sbin/chronyd; tar -czf layer bin usr`, dir)
	layer, err := tarball.LayerFromFile(dir + "/layer")
	check(err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}})
	check(err)
	image, err = mutate.AppendLayers(image, layer)
	check(err)
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	tag, err := name.NewTag(server.Listener.Addr().String() + "/busybox:1")
	check(err)
	check(remote.Write(tag, image, remote.WithTransport(server.Client().Transport)))
	return tag.String()
}

// TestPackage installs the package, and runs a task with an image, a secret, a config, an identity,
// a volume, a health check and a published port. The task survives an upgrade, and ends with the
// package's removal.
func TestPackage(t *testing.T) {
	h, inGuest := hosts[os.Getenv(hostVar)]
	if !inGuest {
		t.Skip("`make hosts` runs it, in a guest")
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(shell(t, "wardenctl service ps --no-trunc web || :; journalctl --output=cat --lines=80"))
		}
	})
	shell(t, h.proof)
	shell(t, "ip link add eth0 up type dummy; ip address add 10.9.0.1/24 dev eth0")
	t.Log(shell(t, h.install))
	await(t, "root warden", "systemctl is-enabled warden; wardenctl version; stat -c '%U %G' /run/warden/warden.sock")
	shell(t, "wardenctl swarm init")
	if !strings.Contains(h.install, "old.") {
		convertAndBack(t)
	}
	shell(t, `wardenctl node update --availability active "$(wardenctl node ls --quiet)"
		echo first-password | wardenctl secret create password -
		echo some-setting | wardenctl config create site.conf -
		timeout 120 wardenctl service create --detach=false --name web --publish 80:8080 --identity --limit-memory 64m \
			--secret source=password,on-change=none --config site.conf --mount type=volume,source=site,target=/site \
			--health-cmd 'test -s /run/secrets/password' --health-interval 5s --stop-grace-period 1s \
			"$1" sh -c 'echo started | tee -a /site/index.html; exec httpd -f -p 8080 -h /site'`, publishImage(t))
	const call, inTask, findTask = "timeout 5 busybox wget -qO- 10.9.0.1", "wardenctl service exec web ", "pgrep -x httpd || :"
	await(t, "started", call)
	await(t, "first-password", inTask+"cat /run/secrets/password")
	before := shell(t, findTask)

	t.Log(shell(t, h.upgrade+"; systemctl restart warden"))
	await(t, releases.Number, "wardenctl version --format '{{.Server.Release}}'")
	await(t, "release "+releases.Number, "warden --version; wardenctl --version")
	await(t, "| started", "wardenctl service logs web")
	shell(t, "echo second-password | wardenctl secret rotate password -")
	await(t, "second-password", inTask+"cat /run/secrets/password")
	await(t, "started", call)
	if after := shell(t, findTask); before == "" || after != before {
		t.Errorf("the task's process is %q before the upgrade and %q after it, want the same", before, after)
	}

	shell(t, "timeout 120 wardenctl service update --detach=false --force web")
	await(t, "started\nstarted", call)
	await(t, "some-setting", inTask+"sh -c /usr/sbin/chronyd")
	await(t, "BEGIN CERTIFICATE", inTask+"sh -c 'cat /run/identity/*.pem'")
	await(t, " 9.8G ", inTask+"df -h /") // The task has its limit on writes.
	wantNoWarning(t)

	shell(t, `install -D -t "$1" "$(command -v warden)" "$(command -v wardenctl)"`, keptPrograms)
	if h.remove == "" {
		shell(t, "wardenctl swarm leave --force; systemctl stop warden")
		return
	}
	if said := shell(t, h.remove); !strings.Contains(said, "kept /var/lib/warden") {
		t.Errorf("the removal does not say what it keeps:\n%s", said)
	}
	if left := shell(t, findTask+"; pgrep -a warden || :; ip -brief link | grep ^wd || :; find /etc/systemd -name 'warden*'"); left != "" {
		t.Errorf("the removal left:\n%s", left)
	}
	shell(t, "test -s /var/lib/warden/identity/node.key")
}

// convertAndBack runs the manager without root for a moment.
func convertAndBack(t *testing.T) {
	t.Helper()
	await(t, "", "wardenctl status")
	t.Log(shell(t, "warden convert"))
	await(t, "runs without root", "wardenctl status")
	t.Log(shell(t, "systemd-analyze security --threshold=20 warden-manager >/tmp/rating; tail -1 /tmp/rating; warden convert --to-root"))
	await(t, "", "wardenctl status; ! wardenctl network check 2>&1 | grep 'without root'")
}

func wantNoWarning(t *testing.T) {
	t.Helper()
	await(t, "", "wardenctl network check; wardenctl status")
	if status := shell(t, "wardenctl status --json"); strings.Contains(status, `"warning"`) {
		t.Errorf("the status has a warning, so the node may have dropped a protection:\n%s", status)
	}
}
