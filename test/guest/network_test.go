package guest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/guest"
	"warden/test/testcluster"
)

// On a host with systemd, tasks stay connected while the unit is restarted or stopped, and while
// the package of the last release is upgraded. `warden disconnect` or the package's removal cleans
// the host's network up. A host that cannot connect tasks gives the reason.
func TestNetworks(t *testing.T) {
	testcluster.Root(t)
	dir := t.TempDir()
	build(t, dir, programs{"boot": "test/guest/boot", "echo": "test/bed/echo", "guest.test": "test/guest"})
	command(t, "cp", testcluster.ReleasedPackage(t), dir+"/old.deb")
	command(t, "mv", pack(t, "deb", testcluster.Bin(t), dir), dir+"/new.deb")
	run(t, dir, someTime, guest.Guest{Own: true, Systemd: true, Jobs: []guest.Job{
		tests("connected", "guest.test", "^TestConnected$"),
		tests("lacking", "guest.test", "^TestLacking$"),
	}})
}

const address = "10.9.0.1"

// install makes a host with a network device, a client behind it, and the package.
func install(t *testing.T, deb string) {
	t.Helper()
	command(t, "sh", "-ec", `ip netns add client
ip link add eth0 type veth peer name eth0 netns client
ip addr add `+address+`/24 dev eth0 && ip link set eth0 up
ip -n client addr add 10.9.0.2/24 dev eth0 && ip -n client link set eth0 up && ip -n client link set lo up && ip -n client route add default via `+address+`
rm -f /usr/sbin/policy-rc.d
cp `+guest.Shared+`/echo /usr/local/bin/warden-echo
mkdir -p /run/dpkg/info /run/dpkg/updates && touch /run/dpkg/status`)
	dpkg(t, "-i", guest.Shared+"/"+deb)
	awaitDaemon(t)
}

func awaitDaemon(t *testing.T) {
	t.Helper()
	await(t, "the daemon answers", func() bool { return exec.Command("wardenctl", "version").Run() == nil })
}

// client runs the program echo on the other host until stop is called, which returns what it
// printed.
func client(t *testing.T, args ...string) (stop func() []byte) {
	t.Helper()
	var out bytes.Buffer
	cmd := exec.Command("ip", append([]string{"netns", "exec", "client", "warden-echo"}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return func() []byte {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("echo %q: %v\n%s", args, err, out.Bytes())
		}
		return out.Bytes()
	}
}

// answers reports whether a task answers the client.
func answers() bool {
	return exec.Command("ip", "netns", "exec", "client", "warden-echo", "call", "tcp", address+":80").Run() == nil
}

// ours returns what Warden has on the host's network.
func ours(t *testing.T) string {
	t.Helper()
	return command(t, "sh", "-c", `ip -brief link | grep ^wd; nft list tables | grep warden; ip rule | grep 'proto 119'; pgrep -af 'internal-(network|tunnel)'; true`)
}

// releasedNetwork matches the network process of a release, whose version is its commit.
var releasedNetwork = regexp.MustCompile(`internal-network [0-9a-f]{7}`)

// TestConnected is the life of a host's network, from the package to its removal.
func TestConnected(t *testing.T) {
	inGuest(t)
	install(t, "old.deb")
	command(t, "wardenctl", "swarm", "init", "--availability", "active")
	command(t, "wardenctl", "service", "create", "--detach=false", "--name", "web", "--replicas", "2", "-p", "80:80", "host", "warden-echo", "serve", "web", "80")
	await(t, "a task answers", answers)
	t.Setenv("ECHO_TIMEOUT", "15s") // a busy machine can stall both the client and the task
	held, load := client(t, "hold", address+":80"), client(t, "load", address+":80")
	// The old package has a warden-kms, as after `make kms package`.
	command(t, "touch", "/usr/bin/warden-kms")
	said := dpkg(t, "--refuse-downgrade", "-i", guest.Shared+"/new.deb")
	if !strings.Contains(said, "systemctl restart warden") || !strings.Contains(said, "make kms package") {
		t.Errorf("the upgrade must ask for a restart, and warn that warden-kms is gone:\n%s", said)
	}
	command(t, "systemctl", "restart", "warden")
	awaitDaemon(t)
	awaitOutput(t, "", "status")
	testcluster.Await(t, time.Minute, func() error {
		if got := ours(t); !strings.Contains(got, "internal-network test") || releasedNetwork.MatchString(got) {
			return fmt.Errorf("after the upgrade, these are there:\n%s", got)
		}
		return nil
	})
	command(t, "systemctl", "restart", "warden")
	awaitDaemon(t)
	awaitOutput(t, "", "status")
	command(t, "systemctl", "stop", "warden")
	if !answers() {
		t.Error("no task answers after the daemon has stopped")
	}
	held()
	_, result, _ := bytes.Cut(load(), []byte("\n"))
	var l bed.Load
	if err := json.Unmarshal(result, &l); err != nil || !l.SurvivedUpgrade() {
		t.Errorf("calls failed meanwhile: %v, %d: %q", err, l.Failures, l.Failed)
	}
	if journal := command(t, "journalctl", "--no-pager", "--output=cat"); strings.Contains(journal, "left-over") || strings.Contains(journal, "remains running") {
		t.Errorf("systemd warns of processes in the unit:\n%s", journal)
	}

	command(t, "warden", "disconnect")
	if left := ours(t); left != "" {
		t.Errorf("warden disconnect left\n%s", left)
	}
	command(t, "systemctl", "start", "warden")
	await(t, "the tasks are connected again", answers)
	await(t, "the tunnel's process has a memory limit", func() bool {
		return command(t, "sh", "-c", "systemctl show --property=MemoryMax --value 'warden-tunnel-*.scope'") == "536870912\n"
	})
	dpkg(t, "-r", "warden")
	if left := ours(t); left != "" {
		t.Errorf("the removal of the package left\n%s", left)
	}
	if left, err := exec.Command("pgrep", "-af", "warden-echo serve").Output(); err == nil {
		t.Errorf("tasks run on after the removal of the package:\n%s", left)
	}
	command(t, "rm", "-r", "/var/lib/warden")
	command(t, "ip", "netns", "del", "client")
}

// A node that may not set up networks reports this, and gets only tasks that need no network.
func TestLacking(t *testing.T) {
	inGuest(t)
	const settings, says = "/run/systemd/system/warden.service.d/lacks.conf", "the daemon lacks the capability NET_ADMIN"
	install(t, "new.deb") // again: the package was removed, and not purged
	command(t, "systemctl", "stop", "warden")
	command(t, "rm", "-rf", "/var/lib/warden")
	command(t, "sh", "-ec", `mkdir -p "${0%/*}"; printf '[Service]\nCapabilityBoundingSet=~CAP_NET_ADMIN\n' >"$0"`, settings)
	command(t, "systemctl", "daemon-reload")
	command(t, "systemctl", "start", "warden")
	awaitDaemon(t)
	command(t, "wardenctl", "swarm", "init", "--availability", "active")
	command(t, "wardenctl", "service", "create", "--detach=false", "--name", "plain", "host", "sleep", "1000")
	await(t, "network check says what is missing", func() bool {
		said, _ := exec.Command("wardenctl", "network", "check").CombinedOutput()
		return bytes.Contains(said, []byte(says))
	})
	command(t, "wardenctl", "service", "create", "--name", "web", "-p", "80:80", "host", "warden-echo", "serve", "web", "80")
	await(t, "the service's task says why it waits", func() bool {
		out, _ := exec.Command("wardenctl", "service", "ps", "--no-trunc", "web").CombinedOutput()
		return bytes.Contains(out, []byte("no suitable node")) && bytes.Contains(out, []byte(says))
	})
	command(t, "wardenctl", "swarm", "leave", "--force")
}
