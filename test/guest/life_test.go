package guest_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"warden/test/guest"
)

// TestLifeOfHosts takes three managers and two workers from their set-up to their retirement. Each
// host has systemd and the package. After each step the cluster is well, or `status` names the
// command that makes it well, and the test runs that command.
func TestLifeOfHosts(t *testing.T) {
	f := newFleet(t)
	for _, step := range []func(){
		f.setUpManagers, f.setUpWorkers, f.repeatSetUps, f.rebootHosts,
		f.patchHosts, f.applySysctls, f.purgeManager, f.applyBadFiles,
		f.reinstallWorker, f.replaceManagers, f.retireWorker,
	} {
		step()
		f.wantWell()
	}
}

// firewall is an /etc/nftables.conf with a filter, and a table of fail2ban whose chain comes first.
const firewall = `table inet f2b-table {
	set addr-set-sshd { type ipv4_addr; }
	chain f2b-chain { type filter hook input priority -1; tcp dport 22 ip saddr @addr-set-sshd reject; }
}
table inet filter {
	chain input {
		type filter hook input priority 0; policy drop
		iif lo accept; ct state established,related accept; meta l4proto ipv6-icmp accept; tcp dport 22 accept
	}
}
`

func (f *fleet) setUpManagers() {
	f.Log("The admin becomes root with a plain `su`. m2 joins once the printed commands have opened its firewall.")
	f.m1.reinstall(firstDeb)
	f.m1.run(plainSu+"warden setup --first manager", "This host is set up")
	f.m1.run("wardenctl swarm init --production --advertise-addr " + f.m1.IP())
	f.unlockKey = strings.TrimSpace(f.m1.run("grep -o 'WDNKEY-[^ ]*' warden-keep/unlock.key"))

	f.m2.reinstall(firstDeb)
	f.m2.save("/etc/nftables.conf", firewall)
	f.m2.run("systemctl enable --now nftables")
	f.m2.mint(f.m1, "manager")
	said := f.m2.run(plainSu+"! warden setup manager <token", "dport 2377")
	for _, line := range regexp.MustCompile(`(?m)^    (\S*nft .*2377.*)`).FindAllStringSubmatch(said, -1) {
		f.m2.run(plainSu + line[1])
	}
	f.m2.run("nft list ruleset >/etc/nftables.conf; warden setup manager <token", "This host is set up")
	f.m1.run("bash -c '</dev/tcp/" + f.m2.IPv6() + "/2377'")

	f.m3.reinstall(firstDeb)
	f.m3.mint(f.m1, "manager")
	f.m3.run("warden setup manager <token", "This host is set up")
}

// cloudInitRecipe returns the command that the manual gives to cloud-init.
func cloudInitRecipe(t *testing.T) string {
	page, err := os.ReadFile("../../docs/operate/install.md")
	recipe := regexp.MustCompile(`runcmd:\n  - (.*)`).FindSubmatch(page)
	if err != nil || recipe == nil {
		t.Fatalf("the manual has no recipe for cloud-init: %v", err)
	}
	return string(recipe[1])
}

func (f *fleet) setUpWorkers() {
	f.Log("w1 has the tar file, a host name that Warden refuses, and the group warden from a directory service.")
	f.w1.reinstall(tarFile + `; hostname 'w1 (new)' 2>/dev/null || python3 -c 'import socket; socket.sethostname("w1 (new)")'
sed -i 's/^group:.*/group: files systemd/' /etc/nsswitch.conf; sed -i /^warden:/d /etc/group; mkdir /etc/userdb
echo '{"groupName":"warden","gid":4711}' >/etc/userdb/warden.group; ln -s warden.group /etc/userdb/4711.group`)
	f.w1.mint(f.m1, "--zone prod worker")
	f.w1.run("! warden setup worker <token", `"w1 \(new\)"`, "--hostname")
	f.w1.run("warden setup --hostname w1 worker <token", "This host is set up")
	f.w1.run("stat -c %g /run/warden/warden.sock; ! grep ^warden: /etc/group", "^4711\n$")
	f.m1.run("wardenctl service create --detach=false --zone prod --name web --mode global -p 80:80 host warden-echo serve web 80")

	f.Log("w2 runs the recipe for cloud-init while its manager is locked.")
	f.w2.reinstall(firstDeb)
	f.w2.save("/run/warden-token", f.m1.run("wardenctl swarm join-token --quiet --uses 1 --zone prod worker"))
	f.m1.reboot()
	f.w2.save("runcmd", strings.Replace(cloudInitRecipe(f.T), "10.0.0.1", f.m1.IP(), 1))
	f.w2.run("systemd-run --unit cloud-final sh /srv/runcmd")
	f.w2.await("journalctl --output=cat --unit cloud-final", f.m1.IP()+":2377")
	f.unlock(f.m1)
	f.w2.await("test ! -e /run/warden-token")
}

func (f *fleet) repeatSetUps() {
	f.Log("A repeated set-up names each difference.")
	f.w2.run("warden setup worker </dev/null", "Nothing changed")
	f.w2.mint(f.m1, "worker")
	f.w2.run("warden setup worker <token", "the token is for zone default", "This host differs")
	f.m3.run("warden setup --advertise-addr "+f.m3.IPv6()+" manager </dev/null", f.m3.IPv6(), "This host differs")
	f.m1.run("wardenctl swarm init --production --cert-expiry 48h", "swarm update --cert-expiry 48h")
}

func (f *fleet) rebootHosts() {
	f.Log("The nodes come back after a reboot.")
	f.w1.reboot()
	f.m2.reboot()
	f.unlock(f.m2)
}

func (f *fleet) patchHosts() {
	f.Log("All managers get a new package and needrestart at once, and none is locked.")
	for _, c := range []console{f.m1, f.m2, f.m3, f.w2} {
		c.keepsDaemon("cp -a "+guest.Shared+"/needrestart/. /; "+patchDeb+"; needrestart -r a -l 2>&1", "deferred")
	}
	f.wantWell()
	f.m3.run(f.m3.advised("wardenctl status", "systemctl restart warden"))
	f.unlock(f.m3)
}

func (f *fleet) applySysctls() {
	f.Log("A task of an internal network turns IPv6 on, and so does root. The task does not reach its node.")
	f.m1.run(`wardenctl network create --zone prod --internal inner
wardenctl service create --detach=false --zone prod --name probe --network inner --constraint node.hostname==w2 --stop-signal KILL \
	--sysctl net.ipv6.conf.eth0.accept_dad=0 --sysctl net.ipv6.conf.eth0.disable_ipv6=0 \
	host bash -c 'while sleep 0.1; do echo task >/dev/udp/ff02::1%eth0/7000 && echo sent; done'`)
	f.m1.await("wardenctl service logs --tail 1 probe", "sent")
	// The host's own datagram shows that the program listens.
	f.w2.run(`echo net.ipv6.conf.all.disable_ipv6=0 >ipv6.conf; sysctl --load ipv6.conf; python3 -uc '
import socket
s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
s.bind(("::", 7000))
s.sendto(b"host", ("::1", 7000))
s.settimeout(60)
print(s.recv(8).decode())
s.settimeout(3)
try: print(s.recv(8).decode())
except TimeoutError: pass'`, "= 0\nhost\n$")
	f.m1.run("wardenctl service rm probe")
}

func (f *fleet) purgeManager() {
	f.Log("After a purge and a new installation, m3 is a manager without root. Root leaves a file in its state.")
	f.m3.run(packager + "-P warden; chown root /var/lib/warden/raft/log.db; " + patchDeb)
	f.m3.await(unwell, "locked")
	f.m3.run("ps -o user:20= "+daemonPID, "^warden-manager\n$")
	f.m3.run(f.m3.advised("! echo "+f.unlockKey+" | wardenctl swarm unlock", "warden convert"))
	f.unlock(f.m3)
}

// issuerKeys has the public key of RFC 7515, appendix A.3.
const issuerKeys = `{"keys":[{"kty":"EC","crv":"P-256","kid":"1",
"x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}]}`

func (f *fleet) applyBadFiles() {
	f.Log("The cluster's file neither locks the admin out, nor keeps the command busy.")
	f.m1.save("invitation", f.m1.run("wardenctl operator invite --quiet --role admin alice"))
	const asAlice = "HOME=/srv/alice wardenctl "
	f.m1.run(asAlice + "login --invitation-file invitation " + f.m1.IP())
	f.m1.save("keys.json", issuerKeys)
	f.m1.run("wardenctl oidc add corp --issuer https://127.0.0.1:5999 --client-id warden --keys keys.json")
	f.m1.run(`wardenctl swarm export | sed '/^operators:/,$d' >misspelled.yml
echo 'operators: {admins: {grant: [admin], oidc: ["corp:groups=admnis"]}}' >>misspelled.yml`)
	f.m1.run("! "+asAlice+"swarm apply --prune --yes misspelled.yml", "alice.*last admin")

	var aliases strings.Builder
	aliases.WriteString("zones:\n  z: &z\n    image:\n")
	for i := range 250 {
		fmt.Fprintf(&aliases, "      - a/%d\n", i)
	}
	for i := range 2500 {
		fmt.Fprintf(&aliases, "  z%d: *z\n", i)
	}
	f.m1.save("aliases.yml", aliases.String())
	f.m1.run("! timeout 60 wardenctl swarm apply --dry-run aliases.yml", "limit")
}

func (f *fleet) reinstallWorker() {
	f.Log("A reinstalled worker joins beside its old record.")
	old := f.w2.nodeID()
	f.w2.reinstall(rpmFile)
	f.w2.mint(f.m1, "--zone prod worker")
	f.w2.run("warden setup worker <token", "This host is set up")
	f.m1.await(f.m1.advised(unwell, "wardenctl node rm "+old))

	f.Log("Its unit from the rpm stays enabled under the presets of RHEL.")
	f.w2.run(`mkdir -p /etc/systemd/system-preset; echo 'disable *' >/etc/systemd/system-preset/99-default.preset
systemctl preset warden.service warden-manager.service warden-tasks.service`)
	f.w2.reboot()
	f.w2.run("systemctl --failed --no-legend", "^$")
}

func (f *fleet) replaceManagers() {
	f.Log("All managers are reinstalled in turn, while w1 is off.")
	f.w1.ShutDown()
	// A join waits only 2 s for the leader to say which nodes are up. A busy leader takes longer.
	const late = "the leader did not say which nodes are up"
	warned := false
	managers := []console{f.m3, f.m2, f.m1}
	for i, m := range managers {
		other, old := managers[(i+1)%len(managers)], m.nodeID()
		m.reinstall(patchDeb)
		m.mint(other, "manager")
		out := m.run("warden setup manager <token", late+"|wardenctl node rm --force "+old, late+"|survives no further failure")
		warned = warned || !strings.Contains(out, late)
		other.run(other.advised(unwell, "wardenctl node rm --force "+old))
		other.await("wardenctl status || :", "3 of 3 reachable")
	}
	if !warned {
		f.Error("no join has warned of its host's old record")
	}

	f.Log("w1 accepts a new manager only with that manager's pin.")
	f.w1.Boot()
	printer := f.w1.advised(unwell, "wardenctl swarm reconnect-command")
	f.w1.run("! wardenctl swarm reconnect " + f.m1.IP())
	f.w1.run(f.m1.run(printer))
}

func (f *fleet) retireWorker() {
	f.Log("A retired worker keeps none of Warden's processes, devices and tables.")
	f.m1.run("wardenctl node update --availability drain w2")
	removal := f.w2.advised("wardenctl swarm leave", "wardenctl node rm ")
	f.m1.await("! TERM=dumb script -qec 'wardenctl status' /dev/null", removal)
	f.m1.run(removal)
	f.w2.run(rpm+"--erase warden", "kept /var/lib/warden")
	f.w2.await("pgrep -a warden || :; ip -brief link | grep ^wd || :; nft list tables; find /etc/systemd -name 'warden*'", "^$")
	f.w2.ShutDown()
}
