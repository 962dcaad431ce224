package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestSetup runs `warden setup` in each role, repeats it, and makes an operator's mistakes.
func TestSetup(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "ssh-keygen")
	hosts := bed.New(t).Hosts([]string{"m1", "m2", "w1", "w2"}, bed.WithSystem(""))
	m1, m2, w1, w2, dir := hosts[0], hosts[1], hosts[2], hosts[3], t.TempDir()
	run := func(h *bed.Host, script string, patterns ...string) string {
		t.Helper()
		out, err := h.Shell(dir, "set -e; "+script)
		t.Logf("%s# %s\n%s", h.Name, script, out)
		for _, p := range append(patterns, "") {
			if err != nil || !regexp.MustCompile(p).MatchString(out) || strings.Contains(out, "WDNTKN-1-") {
				t.Fatalf("%s# %s = %v; want success, %q and no token", h.Name, script, err, p)
			}
		}
		return out
	}
	keepsDaemon := func(h *bed.Host, script string, patterns ...string) {
		t.Helper()
		before := h.Ended()
		if run(h, script, patterns...); h.Ended() != before {
			t.Fatalf("%s# %s has restarted the daemon", h.Name, script)
		}
	}
	const same, changed = "\nNothing changed.\n$", "\nThis host is set up.\n$"
	const differs = "\nThis host differs from what you asked for.*\n$"

	run(m1, "warden setup --first manager", "WARDEN_METRICS="+m1.IP+":9377", "swarm init --production\n", changed)
	run(m1, "stat -Lc %U /run/warden/warden.sock /var/backups/warden", "^(warden-manager\n){2}$")
	keepsDaemon(m1, "warden setup --first manager", same)
	run(m1, "wardenctl swarm init --autolock --data-path-port 51830 | grep -o 'WDNKEY-[^ ]*' >key")
	run(m1, "for role in manager worker; do wardenctl swarm join-token --uses 1 $role >$role; done")

	t.Log("Mistakes change nothing.")
	keepsDaemon(w1, "! false | warden setup manager", "no join token", "--first")
	keepsDaemon(w1, "! false | warden setup worker", "no join token", "--zone ZONE worker")
	keepsDaemon(w1, "! warden setup manager <worker", "the token is for a worker")
	keepsDaemon(w1, "! grep -o 'WDNTKN[^ ]*' worker | warden setup worker", "without the address")
	keepsDaemon(w1, "! warden setup worker $(grep -o 'WDNTKN[^ ]*' worker)", "other users can read arguments")
	keepsDaemon(w1, "! warden setup --guard '' --guard-key '' worker <worker", "needs both")
	keepsDaemon(w1, "! warden setup --advertise-addr 0.0.0.0 worker <worker", "nobody can connect")
	run(w1, "ls -A /etc/warden", "^$")

	t.Log("Without systemd, a run ends before the restart. The next run does the rest.")
	keepsDaemon(w1, "! unshare -pf --mount-proc warden setup worker <worker", "WARDEN_METRICS", "restart `warden run`")
	run(w1, "sed -i s/9377/9000/ /etc/warden/environment")
	run(m1, "ssh w1 warden setup worker <worker", "^Restarted", "as a worker", "51830.51831/udp", "9000", changed)
	for _, input := range []string{"<worker", "", "--token-file deleted"} {
		keepsDaemon(w1, "warden setup worker "+input, same)
	}
	keepsDaemon(w1, "! warden setup manager <manager", "already joined as a worker", "node promote")
	keepsDaemon(w1, "! warden setup --guard 00 --guard-key key worker", "cannot become guarded")
	keepsDaemon(m1, "! warden setup server", "convert --to-root")

	t.Log("A repetition names each difference, and succeeds.")
	keepsDaemon(w1, "warden setup --hostname w1 --advertise-addr "+w1.IP+" worker <worker", same)
	keepsDaemon(m1, "warden setup --advertise-addr "+m1.IP+" manager <manager", same)
	keepsDaemon(w1, "grep -o 'WDNTKN[^ ]*' worker | warden setup worker", "belongs in zone default", same)
	keepsDaemon(w1, "warden setup worker <manager", "the token is for a manager.*node promote", differs)
	keepsDaemon(w1, "warden setup --hostname web worker", "WARDEN_HOSTNAME=web", differs)
	keepsDaemon(w1, "warden setup --advertise-addr 10.9.9.9 worker", "reach this worker at "+w1.IP, differs)
	keepsDaemon(m1, "warden setup --advertise-addr 10.9.9.9 manager", "WARDEN_ADVERTISE=10.9.9.9:2377", differs)
	run(m1, "wardenctl zone create lab; wardenctl swarm join-token --zone lab worker >lab")
	move := regexp.MustCompile("wardenctl node update[^`]*")
	run(m1, move.FindString(run(w1, "warden setup worker <lab", "for zone lab, but this node is in zone default", differs)))
	testcluster.Await(t, limit, func() error { _, err := w1.Shell(dir, "warden setup worker <lab | grep 'Nothing changed'"); return err })
	keepsDaemon(w1, "warden setup worker <worker", "--zone default", differs)

	t.Log("A manager that was set up by hand gets its settings, but no restart.")
	run(m2, "wardenctl swarm init >/dev/null")
	keepsDaemon(m2, "! warden setup server <manager", "another cluster")
	keepsDaemon(m2, "warden setup manager", "systemctl restart warden", "runs as root", changed)
	keepsDaemon(m2, "warden setup server", "systemctl restart warden", "is drained", same)
	run(m2, "wardenctl swarm leave --force")

	t.Log("A firewall stops the join. After the printed commands, the same token works.")
	run(m2, "nft 'add table inet own; add chain inet own in { type filter hook input priority 0; }; "+
		"add rule inet own in tcp dport 2377 reject with tcp reset'")
	out := run(m2, "! warden setup server <manager")
	run(m2, strings.ReplaceAll(strings.Join(regexp.MustCompile("nft insert.*\n").FindAllString(out, -1), ""), "PROMETHEUS", w1.IP))
	run(m2, "grep -o 'WDNTKN[^ ]*' manager | warden setup server "+m1.IP, "as a server", "51830-51831", changed)
	run(m1, "wardenctl node ls", `m2 .* Active`, `m1 .* Drain`)

	t.Log("A removed node stays out until its daemon restarts.")
	run(m1, "wardenctl node rm --force w1")
	testcluster.Await(t, limit, func() error { _, err := w1.Shell("/", "wardenctl status 2>&1 | grep 'were deleted'"); return err })
	run(m1, "! wardenctl swarm join-token worker | ssh w1 warden setup worker", "was removed")
	run(m1, "ssh w1 systemctl restart warden; ! wardenctl swarm join-token -q worker | ssh w1 warden setup server "+m1.IP,
		"has joined as a worker")

	t.Log("A guarded host takes its pin only from the command line.")
	run(m1, `export WARDEN_GUARD_DIR=charters; for k in owner spare; do ssh-keygen -q -t ed25519 -N '' -f $k; done
wardenctl zone guard --yes --sign-key owner --owner spare.pub --key-out pci.key pci
wardenctl swarm join-token --zone pci worker >guarded; wardenctl zone charter -q pci >pin`)
	keepsDaemon(w2, "! warden setup worker <guarded", "from a signer")
	run(w2, "warden setup --guard $(cat pin) --guard-key pci.key worker <guarded; wardenctl swarm guard | grep $(cat pin)", "in zone pci")
	keepsDaemon(w2, "warden setup --guard $(cat pin) --guard-key pci.key worker <guarded", same)
	keepsDaemon(w2, "warden setup --guard $(cat pin) --guard-key deleted worker <lab", "fresh host", differs)
	run(m1, "WARDEN_GUARD_DIR=charters wardenctl zone guard --yes --sign-key owner --owner spare.pub --key-out hr.key hr")
	keepsDaemon(w2, "warden setup --guard "+strings.Repeat("ab", 32)+" --guard-key hr.key worker", "swarm guard abab", "--key hr.key", differs)

	t.Log("A rebooted manager stays locked.")
	m1.PowerOff()
	m1.Boot()
	run(m1, "warden setup --first manager", "^Started", "is locked", changed)
	keepsDaemon(m1, "warden setup manager <manager", "swarm unlock", same)
	keepsDaemon(m1, "warden setup --advertise-addr "+m1.IP+" manager", same)
	keepsDaemon(m1, "warden setup --advertise-addr 10.9.9.9 manager", "WARDEN_ADVERTISE", differs)
}

// TestSetupWithoutIPv4 sets up hosts that have only IPv6, and runs the command that they print.
func TestSetupWithoutIPv4(t *testing.T) {
	t.Parallel()
	hosts := bed.New(t).Hosts([]string{"m1", "w1"}, bed.WithOnlyIPv6(), bed.WithSystem(""))
	dir := t.TempDir()
	m1, w1 := initHost{t, hosts[0], dir}, initHost{t, hosts[1], dir}
	for _, h := range []initHost{m1, w1} {
		h.host.Setenv("WARDEN_LISTEN=0.0.0.0:2377") // the default outside a bed
		h.wants("systemctl restart warden", "")
	}
	const allow = `wardenctl zone update --ipv6 allow `
	m1.wants("warden setup --first server", "(?s)"+m1.host.IP6+" is a public address.*"+allow+"default\nThis host is set up.\n$")
	m1.wants("wardenctl swarm init >/dev/null; wardenctl zone create edge; wardenctl swarm join-token --zone edge worker >token", "")
	w1.wants("warden setup worker <token 2>&1 | tee said", "(?s)"+w1.host.IP6+" is a public address.*"+allow+"edge\nThis host is set up.\n$")
	m1.wants("grep 'zone update' said | sh -e", "")
	w1.wants("warden setup worker </dev/null", allow+"edge\nNothing changed.\n$")
	// Docker's port listens in both families.
	w1.wants("bash -c ': </dev/tcp/"+m1.host.IP6+"/2376'", "")
	w1.wants("ip addr add "+w1.host.IP+"/24 dev eth0; warden setup worker </dev/null >said; ! grep ipv6 said", "")
}

// TestCloudInit runs the manual's recipe on a worker that boots before its manager.
func TestCloudInit(t *testing.T) {
	t.Parallel()
	hosts := bed.New(t).Hosts([]string{"m1", "w1"}, bed.WithSystem(""))
	m1, w1 := initHost{t, hosts[0], t.TempDir()}, initHost{t, hosts[1], t.TempDir()}
	m1.wants("wardenctl swarm init --autolock | grep -o 'WDNKEY-[^ ]*' >key", "")
	token, revoked := m1.host.Token("--uses", "1", "worker"), m1.host.Token("worker")
	m1.host.Ctl("swarm", "token", "revoke", revoked)

	page, err := os.ReadFile("../../docs/operate/install.md")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.ReplaceAll(regexp.MustCompile("#cloud-config[^`]*").FindString(string(page)), "10.0.0.1", m1.host.IP)
	var recipe struct {
		Files    []struct{ Path, Permissions, Content string } `yaml:"write_files"`
		Commands []string                                      `yaml:"runcmd"`
	}
	if err := yaml.Unmarshal([]byte(text), &recipe); err != nil || len(recipe.Files) != 1 {
		t.Fatalf("reading the recipe = %v, want one file:\n%s", err, text)
	}
	file, commands := recipe.Files[0], strings.Join(recipe.Commands, "\n")
	// Like cloud-init, boot writes the file, and runs the commands as one script without input.
	boot := func(token string) string {
		return fmt.Sprintf("echo %s >%s; chmod %s %[2]s; (%[4]s) </dev/null",
			strings.Replace(file.Content, "WDNTKN-1-...", token, 1), file.Path, file.Permissions, commands)
	}
	w1.wants(boot(revoked)+" || echo failed", "(?s)revoked.*failed")

	m1.host.Stop()
	w1.wants("echo "+token+" | warden setup --wait 1s worker "+m1.host.IP+" || echo failed", "(?s)within 1s.*failed")
	m1.host.Start() // It is locked.
	w1.wants("("+boot(token)+") >log 2>&1 &", "")
	logs := func(text string) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			if out, _ := os.ReadFile(w1.dir + "/log"); !strings.Contains(string(out), text) {
				return fmt.Errorf("the recipe printed %q, want %q", out, text)
			}
			return nil
		})
	}
	logs("waiting for a manager")
	m1.wants("wardenctl swarm unlock <key", "")
	logs("This host is set up.")
	m1.wants("wardenctl node ls", "w1")
}
