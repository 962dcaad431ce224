package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// establishedSSH matches an open connection to the remote port 22 in /proc/net/tcp or tcp6.
var establishedSSH = regexp.MustCompile(`:0016 01 `)

// awaitReach waits until the task reaches the first address, and is refused at the second.
func awaitReach(t *testing.T, task *bed.Server, allowed, forbidden string) {
	t.Helper()
	testcluster.Await(t, limit, func() error {
		if _, err := task.Call("tcp", allowed); err != nil {
			return fmt.Errorf("the task calls %s: %w", allowed, err)
		}
		if _, err := task.Call("tcp", forbidden); err == nil || !strings.Contains(err.Error(), "refused") {
			return fmt.Errorf("the task calls %s: %v, want a refusal", forbidden, err)
		}
		return nil
	})
}

// awaitPorts is awaitReach for two ports of a host, in each family.
func awaitPorts(t *testing.T, task *bed.Server, h *bed.Host, allowed, forbidden int) {
	t.Helper()
	for _, f := range bed.Families {
		awaitReach(t, task, h.At(f, allowed), h.At(f, forbidden))
	}
}

// wantSaid runs a command, and wants its exit code and a text in its output.
func wantSaid(t *testing.T, at *bed.Host, code int, text, command string) {
	t.Helper()
	if out, stderr, got := at.Try(strings.Fields(command)...); got != code || !strings.Contains(out+stderr, text) {
		t.Fatalf("wardenctl %s = exit %d\n%s%s\nwant exit %d and %q", command, got, out, stderr, code, text)
	}
}

// TestEgressList closes a zone whose task is running, and follows the list through an outage of the
// manager and a reboot.
func TestEgressList(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	managers, workers := b.Cluster(1, 1, bed.WithIPv6())
	m, w := managers[0], workers[0]
	b.Echo(w, client)
	client.Serve("outside", "5432", "22")
	db, ssh := client.IP+":5432", client.IP+":22"
	m.Ctl("zone", "update", "--ipv6", "allow", "default")
	serve(m, "web", 1, "--network", "bridge", "--constraint", "node.role==worker", "--restart-delay", "0s", "--update-monitor", "1s")
	task := servers(t, workers, "web", 1)[0]
	ends := map[bed.Family]func() error{}
	for _, f := range bed.Families {
		testcluster.Await(t, limit, func() (err error) {
			_, ends[f], err = task.Open(client.At(f, 22))
			return err
		})
	}
	m.Ctl("service", "create", "--detach=false", "--update-monitor", "1s", "--name", "agent", "host", "sleep", "1000")

	wantSaid(t, m, 0, "has no effect until", "zone update --egress-add "+db+" default")
	m.Ctl("zone", "update", "--egress-add", client.At(bed.IPv6, 5432), "default")
	wantSaid(t, m, 0, "does not bind the running tasks of service agent", "zone update --egress listed default")
	awaitPorts(t, task, client, 5432, 22)
	testcluster.AwaitTrue(t, "the open connections are cut", func() bool {
		return !establishedSSH.MatchString(m.Ctl("service", "exec", "web", "cat", "/proc/net/tcp", "/proc/net/tcp6"))
	})
	wantSaid(t, m, 1, "no entry allows it", "network check web "+ssh)
	testcluster.AwaitOutput(t, m, "the entry "+db+"/tcp in the egress list", "network", "check", "web", db)
	wantSaid(t, m, 1, "only the published ports of node m1", "network check web "+m.Address())
	for f, end := range ends {
		if end() == nil {
			t.Errorf("an %s connection that the list forbids has stayed open", f)
		}
	}
	wantSaid(t, m, 3, "would bypass its egress list", "service create --name other host sleep 1000")
	if out, _, _ := m.Try("status"); !strings.Contains(out, "does not bind the running tasks of service agent") {
		t.Errorf("status shows\n%s\nwant the service on the host network", out)
	}
	m.Ctl("service", "rm", "agent")
	testcluster.AwaitOutput(t, m, `"egress_added":\["`+db+`/tcp"\]`, "audit", "export")

	m.Stop()
	w.Kill()
	w.KillPart("internal-network")
	w.Start()
	awaitPorts(t, task, client, 5432, 22)
	m.Start()
	w.PowerOff()
	w.Boot()
	b.Echo(w)
	w.Start()
	task = servers(t, workers, "web", 1)[0]
	for _, f := range bed.Families {
		if a, err := task.Call("tcp", client.At(f, 22)); err == nil {
			t.Errorf("the first task after a boot reaches a forbidden port over %s: %+v", f, a)
		}
	}
	awaitPorts(t, task, client, 5432, 22)
}

// TestGuardedEgressList allows IPv6 and changes the list with the owners' signature, and carries
// both into a new chain. In between, the zone gets a monitoring agent.
func TestGuardedEgressList(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "ssh-keygen")
	b := bed.New(t)
	client := b.Client("client")
	hosts := b.Hosts([]string{"m1", "w1"}, bed.WithIPv6())
	m, w := hosts[0], hosts[1]
	b.Form(hosts[:1], nil)
	b.Echo(w, client)
	client.Serve("outside", "5432", "22")
	db, ssh := client.IP+":5432", client.IP+":22"
	db6, ssh6 := client.At(bed.IPv6, 5432), client.At(bed.IPv6, 22)
	dir := t.TempDir()
	key, zoneKey := filepath.Join(dir, "signer"), filepath.Join(dir, "zone.key")
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	signed := " --guard-dir " + filepath.Join(dir, "charters") + " --sign-key " + key + " "
	pin := m.Ctl(strings.Fields("zone guard" + signed + "--egress listed --egress-add " + db + " --key-out " + zoneKey + " pci")...)
	w.Ctl("swarm", "join", "--guard", strings.TrimSpace(pin), "--guard-key", zoneKey, "--token", m.Token("--zone", "pci", "worker"), m.Address())
	serve(m, "web", 1, strings.Fields(signed+"--zone pci --network bridge -p 80:80 --update-monitor 1s")...)
	task := servers(t, hosts[1:], "web", 1)[0]
	awaitReach(t, task, db, ssh)

	wantSaid(t, m, 3, "have not signed", "zone update --ipv6 allow pci")
	callers(t, client, "tcp", w.At(bed.IPv4, 80), 1, client.IP)
	if a, err := client.Call("tcp", w.At(bed.IPv6, 80)); err == nil {
		t.Errorf("an IPv6 client gets in before the owners have signed: %+v", a)
	}
	wantSaid(t, m, 0, "ipv6_allowed", "zone update"+signed+"--ipv6 allow --egress-add "+db6+" pci")
	inBothFamilies(t, client, "tcp", hosts[1:], 80, 1)
	awaitPorts(t, task, client, 5432, 22)

	wantSaid(t, m, 3, "have not signed", "zone update --egress open pci")
	wantSaid(t, m, 3, "forbids the host network", "service create"+signed+"--zone pci --name other host sleep 1000")
	wantSaid(t, m, 0, "egress_allowed", "zone update"+signed+"--egress-rm "+db+" --egress-add "+ssh+
		" --egress-rm "+db6+" --egress-add "+ssh6+" pci")
	awaitPorts(t, task, client, 22, 5432)

	monitorGuarded(t, m, signed)

	pin = m.Ctl(strings.Fields("zone guard" + signed + "--replace --yes --key " + zoneKey + " pci")...)
	w.Ctl("swarm", "guard", strings.TrimSpace(pin))
	testcluster.AwaitSuccess(t, m, strings.Fields("zone verify --guard-dir "+filepath.Join(dir, "charters")+" pci")...)
	task = servers(t, hosts[1:], "web", 1)[0]
	awaitPorts(t, task, client, 22, 5432)
	inBothFamilies(t, client, "tcp", hosts[1:], 80, 1)

	m.Ctl(strings.Fields("zone update" + signed + "--ipv6 forbid pci")...)
	testcluster.Await(t, limit, func() error {
		_, in := client.Call("tcp", w.At(bed.IPv6, 80))
		if _, out := task.Call("tcp", ssh6); in == nil || out == nil {
			return fmt.Errorf("without the switch, an IPv6 call of the task = %v, and one by the task = %v, want errors", in, out)
		}
		return nil
	})
	awaitReach(t, task, ssh, db)
}
