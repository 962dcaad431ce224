package rules

import (
	"os/exec"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// program runs a program in a namespace and returns its output. It skips the test if the program is
// not installed.
func program(t testing.TB, netns string, argv ...string) string {
	t.Helper()
	testcluster.Need(t, argv[0])
	path, err := exec.LookPath(argv[0])
	if err != nil {
		t.Fatal(err)
	}
	var out []byte
	within(t, netns, func() error {
		out, err = exec.Command(path, argv[1:]...).CombinedOutput()
		return nil
	})
	if err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(argv, " "), err, out)
	}
	return string(out)
}

// iptablesOf returns the programs for the families that a test's lab uses.
func iptablesOf(t *testing.T) []string {
	return pick(familyUnder(t), []string{"iptables-nft"}, []string{"iptables-nft", "ip6tables-nft"})
}

// TestDocker checks that tasks work behind the rules of dockerd, which drop forwarded packets by
// default. It also simulates a restart of dockerd.
func TestDocker(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	b := l.at["b"]
	start := func() {
		for _, rule := range []string{
			"-F", "-X", "-P FORWARD DROP", "-N DOCKER-USER", "-A DOCKER-USER -i other -j DROP", "-A DOCKER-USER -j RETURN",
			"-A FORWARD -j DOCKER-USER", "-A INPUT -j DROP -i nowhere",
		} {
			for _, tables := range iptablesOf(t) {
				program(t, b, strings.Fields(tables+" "+rule)...)
			}
		}
	}
	start()
	l.try("a1", both, "10.192.2.2:8080", silence)
	l.try("client", both, "10.99.0.2:80", silence)
	mend := func() {
		t.Helper()
		found, err := l.hosts["b"].Mend(t.Context())
		if err != nil || len(found) > 0 {
			t.Fatalf("Mend() = %v, %v", found, err)
		}
	}
	mend()
	paths(l)
	want := "-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n-A FORWARD -i wd+ -m comment --comment warden -j ACCEPT\n-A FORWARD -o wd+ -m comment --comment warden -j ACCEPT\n"
	for _, tables := range iptablesOf(t) {
		if got := program(t, b, tables, "-S", "FORWARD"); got != want {
			t.Errorf("%s: FORWARD = %s, want %s", tables, got, want)
		}
	}
	start()
	mend()
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
	l.try("client", both, "10.99.0.2:80", "b1 sees 10.99.0.100")
	if err := l.hosts["b"].Remove(); err != nil {
		t.Fatal(err)
	}
	if got := program(t, b, "nft", "list", "ruleset"); strings.Contains(got, "wd*") {
		t.Errorf("after Remove there is still %s", got)
	}
}

// TestOpeningsFollowTheSwitchOverIPv6 turns a zone's IPv6 off and on behind a drop policy.
func TestOpeningsFollowTheSwitchOverIPv6(t *testing.T) {
	l := newLab(t, Config{unwatched: true}, func(l *lab) { program(t, l.at["b"], "ip6tables-nft", "-P", "FORWARD", "DROP") })
	for _, isAllowed := range []bool{false, true} {
		l.allowIPv6("b", isAllowed)
		if got := program(t, l.at["b"], "ip6tables-nft", "-S"); strings.Contains(got, "wd+") != isAllowed {
			t.Errorf("with ipv6_allowed = %t, ip6tables has\n%s", isAllowed, got)
		}
	}
	l.try("client", both, "10.99.0.2:80", "b1 sees 10.99.0.100")
}

// TestBanHoldsOverIPv6 checks that an operator's rule keeps IPv6 from the tasks of a host.
func TestBanHoldsOverIPv6(t *testing.T) {
	l := newLab(t, Config{}, func(l *lab) {
		program(t, l.at["b"], "nft", strictFirewall)
		program(t, l.at["b"], "nft", "add rule inet filter forward meta nfproto ipv6 drop")
	})
	l.try("client", both, "10.99.0.2:80", silence)
	l.try("b1", both, "10.99.0.100:7000", silence)
	l.try("a1", both, "10.200.0.5:8080", "b1 sees 10.192.1.2")
}

// TestNftCanList checks that nft can print Warden's rules, because firewalls and operators list the
// whole ruleset.
func TestNftCanList(t *testing.T) {
	l := newLab(t, Config{})
	out := program(t, l.at["b"], "nft", "list", "ruleset")
	for _, want := range []string{"chain sender {", "chain receiver {", "set passers {", "map networks {"} {
		if !strings.Contains(out, want) {
			t.Errorf("nft list ruleset has no %q", want)
		}
	}
}

// TestLegacyIptables checks that legacy iptables rules that block tasks are reported, since Warden
// cannot repair them.
func TestLegacyIptables(t *testing.T) {
	needLegacy(t)
	eachSpelling(t, func(t *testing.T, hasIPv6 bool, spell func(string) string) {
		f := filter{netns: namespace(t), hasIPv6: hasIPv6}
		for _, c := range []struct {
			change   string
			isClosed bool
		}{
			{"--version", false},
			{"-A FORWARD -s 192.0.2.7 -j DROP", false},
			{"-P FORWARD DROP", true}, // as dockerd does it
			{"-N other", true},
			{"-A FORWARD -g other", true},
			{"-A FORWARD -j ACCEPT", true}, // no packet comes back from a goto
			{"-I FORWARD -i wd+ -j ACCEPT", false},
		} {
			program(t, f.netns, strings.Fields(spell("iptables-legacy "+c.change))...)
			if found, err := f.legacy(); err != nil || (found != nil) != c.isClosed {
				t.Errorf("after %s, legacy() = %v, %v, want a finding: %t", c.change, found, err, c.isClosed)
			}
		}
	})
}

// TestFirewall checks all paths on hosts whose own firewall refuses unknown traffic.
func TestFirewall(t *testing.T) {
	// Each node has another kind of catch-all.
	l := newLab(t, Config{}, func(l *lab) {
		for node, catchAll := range map[string]string{
			"a": "reject with icmpx admin-prohibited",
			"b": "reject with tcp reset; reject with icmp admin-prohibited; reject with icmpv6 admin-prohibited",
			"c": "meta nfproto ipv6 drop; ip daddr 192.0.2.7 drop; meta nfproto ipv4 drop",
		} {
			program(t, l.at[node], "nft", `table inet filter {
				chain input { type filter hook input priority 0; policy drop; ct state established,related accept; iifname { "lo", "eth0" } accept; }
				chain forward { type filter hook forward priority 10; policy accept; ct state established,related accept; `+catchAll+`; }
			}`)
		}
	})
	paths(l)
}

// TestReversePathFilterOverIPv6 checks all paths behind the rule with which firewalld, by default,
// makes up for the lack of rp_filter in IPv6.
func TestReversePathFilterOverIPv6(t *testing.T) {
	paths(newLab(t, Config{}, func(l *lab) {
		for _, node := range []string{"a", "b", "c"} {
			program(t, l.at[node], "nft", `table inet filter {
				chain prerouting {
					type filter hook prerouting priority filter + 10;
					icmpv6 type { nd-router-advert, nd-neighbor-solicit } accept;
					meta nfproto ipv6 fib saddr . mark . iif oif missing drop;
				}
			}`)
		}
	}))
}
