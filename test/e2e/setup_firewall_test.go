package e2e

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/internal/netns"
	"warden/test/bed"
)

// Pieces of the rulesets below. BANNED is the address of a host that the admin has shut out.
const (
	debianNft = `nft -f - <<'E'
table inet filter {
	chain input { type filter hook input priority filter; policy drop;
		iif lo accept; ct state invalid drop; ct state established,related accept; meta l4proto ipv6-icmp accept; tcp dport 22 accept
	}
}
E
`
	fail2banNft = `nft -f - <<'E'
table inet f2b-table {
	set addr-set-sshd { type ipv4_addr; elements = { BANNED }; }
	chain f2b-chain { type filter hook input priority filter - 1; policy accept;
		meta l4proto tcp ip saddr @addr-set-sshd reject with icmp port-unreachable
	}
}
E
`
	crowdsecNft = `nft -f - <<'E'
table ip crowdsec {
	set crowdsec-blacklists { type ipv4_addr; flags timeout; elements = { BANNED }; }
	chain crowdsec-chain { type filter hook input priority filter - 10; policy accept; ip saddr @crowdsec-blacklists counter drop; }
}
table ip6 sshguard {
	set attackers { type ipv6_addr; flags interval; }
	chain blacklist { type filter hook input priority filter - 10; policy accept; ip6 saddr @attackers drop; }
}
E
`
	// bothFamilies defines both, which runs iptables and ip6tables of the variant $V.
	bothFamilies = `both() { iptables$V "$@"; ip6tables$V "$@"; }; ip6tables$V -A INPUT -p ipv6-icmp -j ACCEPT; `

	oracleRules = bothFamilies + `both -A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT; both -A INPUT -i lo -j ACCEPT
both -A INPUT -p tcp -m state --state NEW --dport 22 -j ACCEPT; both -A INPUT -j REJECT; `
	dockerTables = `iptables -N DOCKER; iptables -P FORWARD DROP; iptables -A DOCKER ! -i docker0 -o docker0 -j DROP
iptables -A FORWARD -j DOCKER; iptables -t nat -A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE; `
	startFirewalld = `mkdir -p /run/dbus; dbus-daemon --system --fork --nopidfile; firewalld --nofork --nopid >/run/firewalld.log 2>&1 &
for i in $(seq 300); do firewall-cmd --state && break; sleep 0.1; done`
)

// A ruleset is the firewall of a real host, as the script that loads it.
type ruleset struct {
	name, load string
	want, not  string // patterns for the advice
	isOpen     bool   // the ports need no command
	isIPv6     bool   // metrics are served at the IPv6 address
	reload     string // must leave the ports open
}

var kernelRulesets = []ruleset{
	{name: "nothing", want: "No firewall was found", isOpen: true},
	{name: "Docker", load: dockerTables, want: "No firewall was found", isOpen: true},
	{name: "only bans", load: fail2banNft + crowdsecNft, want: "refuses only certain addresses", isOpen: true},
	{name: "dormant", load: debianNft + "nft add table inet filter '{ flags dormant; }'", want: "No firewall", isOpen: true},
	{name: "Debian behind bans", load: fail2banNft + crowdsecNft + debianNft + dockerTables, not: "f2b|crowdsec|sshguard|iptables"},
	{name: "the admin's own table warden", load: strings.Replace(debianNft, "inet filter", "inet warden", 1), want: "rule inet warden"},
	{name: "a table for each family", load: `for f in ip ip6; do nft "add table $f filter
add chain $f filter input { type filter hook input priority 0; policy drop; }; add rule $f filter input meta l4proto ipv6-icmp accept"; done`},
	{name: "jumps", load: `nft -f - <<'E'
table inet fw {
	chain wan { meta l4proto ipv6-icmp accept; tcp dport 22 accept comment "no drop"; log prefix "refused " reject; }
	chain in { type filter hook input priority 0; ip saddr BANNED drop; iifname vmap { lo : accept, eth0 : jump wan }; }
}
E`},
	{name: "several chains", load: debianNft + `nft -f - <<'E'
table inet filter {
	chain late { type filter hook input priority 10; tcp dport != 22 ct state new drop; udp dport 1024-65535 drop; }
}
E`},
	{name: "a return ahead of a ban", load: debianNft + `nft 'add rule inet filter input iif eth0 return
add rule inet filter input ip saddr 192.0.2.1 drop'`},
	{name: "Oracle Cloud", load: oracleRules + dockerTables, want: `ip6tables -I INPUT -p`, not: "nft"},
	{name: "fail2ban in iptables", load: bothFamilies + `both -N f2b-all; iptables -A f2b-all -s BANNED -j REJECT; both -A f2b-all -j RETURN
both -A INPUT -p tcp -j f2b-all; both -N own; both -A own -j DROP; both -A INPUT -i eth0 -j own`},
	{name: "the names of iptables in nftables", want: "nft insert rule ip filter INPUT", load: `nft 'add table ip filter
add chain ip filter INPUT { type filter hook input priority 0; }; add rule ip filter INPUT ct state vmap { established : accept, new : drop }'`},
	{name: "the table mangle", load: bothFamilies + "both -t mangle -A INPUT -p tcp --syn -j DROP; both -t mangle -A INPUT -p udp -j DROP"},
	// This ruleset is the last, because nft cannot flush it.
	{name: "legacy beside nftables", isIPv6: true,
		load: "V=-legacy; " + oracleRules + debianNft, want: "ip6tables-legacy -I"},
}

var ufwRulesets = []ruleset{
	{name: "off", want: "firewall is off", isOpen: true},
	{name: "behind Oracle Cloud's rules", load: oracleRules + "ufw --force enable", want: "(?s)ufw allow.*iptables -I"},
	{name: "with a denied range", load: "ufw deny 2000:3000/tcp; ufw --force enable",
		want: "ufw prepend allow", not: "iptables", reload: "ufw reload"},
}

var firewalldRulesets = []ruleset{
	{name: "the default zone", load: startFirewalld, want: "--zone=public"},
	{name: "the zones of a device and a source", isIPv6: true,
		want: "(?s)--zone=dmz.*--zone=work", not: "public|drop", reload: "firewall-cmd --reload",
		load: `firewall-cmd --permanent --zone=dmz --add-interface=eth0; firewall-cmd --permanent --zone=work --add-source=2001:db8:66::/64
firewall-cmd --permanent --zone=drop --add-source=BANNED; firewall-cmd --reload`},
}

// TestSetupOpensFirewalls loads the rulesets of real hosts, pastes the commands of `warden setup`
// into a shell without sbin, and calls the ports over IPv4 and IPv6. A banned host stays out.
func TestSetupOpensFirewalls(t *testing.T) {
	t.Parallel()
	for _, kind := range []struct {
		name, reset string
		rulesets    []ruleset
	}{
		{"kernel", "nft flush ruleset", kernelRulesets},
		{"ufw", "ufw --force reset; nft flush ruleset", ufwRulesets},
		{"firewalld", "", firewalldRulesets},
	} {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			files := ""
			if kind.name != "kernel" {
				files = needFirewalls(t)
			}
			b := bed.New(t)
			h := b.Hosts([]string{"s1"}, bed.WithSystem(files), bed.WithIPv6())[0]
			peer, banned := b.Host("peer", bed.WithIPv6()), b.Host("banned")
			for _, r := range kind.rulesets {
				load := strings.ReplaceAll(r.load, "BANNED", banned.IP)
				if out, err := h.Shell("/", "set -e; "+kind.reset+"\n"+load); err != nil {
					t.Fatalf("loading %s: %v\n%s", r.name, err, out)
				}
				r.check(t, h, peer)
				if load != r.load && reachesPort(banned, h, "tcp", h.IP, 2377, closedTime) == nil {
					t.Errorf("%s: the banned host reaches port 2377", r.name)
				}
			}
		})
	}
}

// closedTime is how long a call to a closed port waits.
const closedTime = 100 * time.Millisecond

func (r ruleset) check(t *testing.T, h, peer *bed.Host) {
	t.Helper()
	if !r.isOpen && reachesPort(peer, h, "tcp", h.IP, 2377, closedTime) == nil {
		t.Errorf("%s: port 2377 is open before the commands", r.name)
	}
	metrics, prometheus := h.IP+":9377", peer.IP
	if r.isIPv6 {
		metrics, prometheus = "["+h.IP6+"]:9377", peer.IP6
	}
	out := runAfterSu(t, h, "echo 'WARDEN_METRICS="+metrics+"' >/etc/warden/environment; warden setup --first server", r.want)
	t.Logf("%s:\n%s", r.name, out)
	if r.not != "" && regexp.MustCompile(r.not).MatchString(out) {
		t.Errorf("%s: the advice matches %q", r.name, r.not)
	}
	if !r.isOpen {
		advice := regexp.MustCompile(`(?s)To open.*To create`).FindString(out)
		commands := strings.Join(regexp.MustCompile(`(?m)^    .*\n`).FindAllString(advice, -1), "")
		runAfterSu(t, h, strings.ReplaceAll(commands, "PROMETHEUS", prometheus))
	}
	for _, reload := range []string{"", r.reload} {
		if out, err := h.Shell("/", reload); err != nil {
			t.Fatalf("%s: %v\n%s", reload, err, out)
		}
		const patience = 10 * time.Second
		err := sendByte(peer, "tcp", metrics, patience) // The daemon has this port.
		for _, ip := range []string{h.IP, h.IP6} {
			err = errors.Join(err, reachesPort(peer, h, "tcp", ip, 2377, patience),
				reachesPort(peer, h, "udp", ip, 51820, patience), reachesPort(peer, h, "udp", ip, 51821, patience))
		}
		if err != nil {
			t.Fatalf("%s: after the commands and %q: %v", r.name, reload, err)
		}
	}
}

func inNetworkOf(h *bed.Host, f func() error) error {
	return netns.Do(strings.TrimSuffix(h.Root(), "root")+"ns/net", f)
}

func sendByte(from *bed.Host, network, address string, limit time.Duration) error {
	return inNetworkOf(from, func() error {
		c, err := net.DialTimeout(network, address, limit)
		if err != nil {
			return err
		}
		_, err = c.Write([]byte("x"))
		return errors.Join(err, c.Close())
	})
}

// reachesPort listens on a port of a host, and returns nil if another host's call arrives in time.
func reachesPort(from, to *bed.Host, network, ip string, port int, limit time.Duration) error {
	address := net.JoinHostPort(ip, fmt.Sprint(port))
	if network == "tcp" {
		var l net.Listener
		if err := inNetworkOf(to, func() (err error) { l, err = net.Listen(network, address); return err }); err != nil {
			return err
		}
		defer l.Close()
		return sendByte(from, network, address, limit)
	}
	var server net.PacketConn
	if err := inNetworkOf(to, func() (err error) { server, err = net.ListenPacket(network, address); return err }); err != nil {
		return err
	}
	defer server.Close()
	if err := errors.Join(sendByte(from, network, address, limit), server.SetReadDeadline(time.Now().Add(limit))); err != nil {
		return err
	}
	_, _, err := server.ReadFrom(make([]byte, 1))
	return err
}

// If a firewall's program is missing or fails, the output does not claim that there is no firewall.
func TestSetupAdmitsAnUnreadFirewall(t *testing.T) {
	t.Parallel()
	h := bed.New(t).Hosts([]string{"s1"}, bed.WithSystem(""))[0]
	for _, c := range []struct{ script, want string }{
		{debianNft + "mount --bind /bin/false $(command -v nft)", "table inet filter: .*nft failed"},
		{`umount $(command -v nft); nft add table inet firewalld '{ chain filter_INPUT { type filter hook input priority 10; }; }'
mount --bind /dev/null $(command -v nft)`, "(?s)nft is not installed.*asking firewalld"},
	} {
		if out, err := h.Shell("/", "set -e; "+c.script); err != nil {
			t.Fatalf("%s: %v\n%s", c.script, err, out)
		}
		if out := runAfterSu(t, h, "warden setup --first server", c.want, "allows:\n    2377/tcp"); strings.Contains(out, "No firewall") {
			t.Errorf("after %s, setup printed:\n%s", c.script, out)
		}
	}
}
