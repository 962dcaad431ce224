package rules

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
	"warden/internal/hostprog"
	"warden/test/wire"
)

// The parts of the firewalls in TestOpenings.
const (
	acceptIn, acceptOut = `iifname "wd*" counter accept comment "warden"`, `oifname "wd*" counter accept comment "warden"`
	pairAdded, pairGone = "\n+" + acceptIn + "\n+" + acceptOut + "\n", "\n-" + acceptIn + "\n-" + acceptOut + "\n"
	forwardDrops        = "chain forward { type filter hook forward priority 0; policy drop;\n"
	forwardAccepts      = "chain forward { type filter hook forward priority 0; policy accept;\n"
)

// toIPv6 rewrites rules and commands for IPv6.
var toIPv6 = strings.NewReplacer("iptables", "ip6tables", "ip protocol", "ip6 nexthdr", "ip daddr", "ip6 daddr", "ip saddr", "ip6 saddr",
	"192.0.2.", "2001:db8::", "/32", "/128", "with icmp ", "with icmpv6 ").Replace

// eachSpelling runs a test for each family. spell rewrites text that is written for IPv4.
func eachSpelling(t *testing.T, test func(t *testing.T, hasIPv6 bool, spell func(string) string)) {
	t.Run("IPv4", func(t *testing.T) { test(t, false, strings.Clone) })
	t.Run("IPv6", func(t *testing.T) { test(t, true, toIPv6) })
}

// TestOpenings checks where Warden puts its rules in various firewalls. Each firewall is written
// like a diff: Warden must add the lines that begin with +, and remove the lines that begin with -.
func TestOpenings(t *testing.T) {
	const in, out, added, gone, drops, accepts = acceptIn, acceptOut, pairAdded, pairGone, forwardDrops, forwardAccepts
	for name, chains := range map[string]string{
		"a policy":                       drops + "ip daddr 192.0.2.7 drop" + added + "}",
		"input":                          "chain input { type filter hook input priority 0; policy drop; tcp dport 22 accept\n+" + in + "\n}",
		"no catch-all":                   accepts + gone + "ip daddr 192.0.2.7 drop; }",
		"a final accept":                 drops + "tcp dport 25 drop; accept; }",
		"a final rule with an address":   accepts + "ct state established accept; ip saddr 192.0.2.7 reject; }",
		"left on top by a release":       drops + gone + "tcp dport 25 drop" + added + "}",
		"a rule appended later":          drops + "tcp dport 25 drop" + gone + "tcp dport 26 drop" + added + "}",
		"twice":                          drops + in + "\n" + out + gone + "}",
		"the operator's own":             drops + `iifname "wd*" tcp dport 25 accept comment "warden"` + added + "}",
		"a catch-all in several rules":   accepts + "tcp dport 25 reject" + added + "limit rate 1/second log; reject with tcp reset; counter reject with icmp port-unreachable; }",
		"a protocol that is rejected":    accepts + added + "ip protocol udp reject; drop; }",
		"a protocol that is dropped":     drops + "meta l4proto udp drop" + added + "}",
		"a rule behind a log":            drops + "log; ip daddr 192.0.2.7 drop" + added + "}",
		"what the library cannot decode": drops + "ct original ip daddr 192.0.2.7 drop; meta l4proto tcp ct original proto-dst 25 drop" + added + "}",
		"a map of verdicts":              drops + "ip daddr vmap { 192.0.2.7 : drop }" + added + "}",
		"a shared chain that refuses":    "chain deny { log; drop; }\n" + accepts + "ip daddr 192.0.2.7 jump deny" + added + "jump deny; }",
		"a shared chain with rules":      "chain deny { tcp dport 23 drop; reject; }\n" + accepts + "ip daddr 192.0.2.7 jump deny" + added + "goto deny; }",
		"a chain shared by way of another": "chain deny { tcp dport 23 drop; drop; }\nchain tell { log; jump deny; }\n" + accepts +
			"ip daddr 192.0.2.7 jump tell" + added + "jump deny; }",
		"a shared chain that accepts some": "chain main { tcp dport 25 drop; tcp dport 22 accept" + added + "drop; }\n" + accepts + "ip saddr 192.0.2.7 jump main; jump main; }",
		"a catch-all in a called chain":    "chain main { tcp dport 25 drop" + added + "drop; }\n" + accepts + "jump main; }",
		"a goto":                           "chain main { tcp dport 25 drop" + added + "}\n" + drops + "goto main; }",
		"a list of what is allowed":        "chain allowed { ip daddr 192.0.2.7 return; drop; }\n" + drops + "jump allowed" + added + "}",
		"a dormant table":                  "flags dormant;\n" + drops + "}",
	} {
		t.Run(name, func(t *testing.T) {
			// The table has the same name as Warden's, but another family, so it must count as
			// foreign.
			arrangedTable(t, false, "inet warden", chains)
			arrangedTable(t, true, "ip6 filter", toIPv6(chains))
		})
	}
}

func arrangedTable(t *testing.T, hasIPv6 bool, table, chains string) {
	t.Helper()
	arranged(t, hasIPv6, "table "+table+" {\n"+chains+"\n}\n", []string{"nft", "-f"}, []string{"nft", "-s", "list", "ruleset"})
}

// TestOpeningsForBothFamilies is like TestOpenings, for inet tables while tasks have IPv6.
func TestOpeningsForBothFamilies(t *testing.T) {
	const added, gone, drops, accepts = pairAdded, pairGone, forwardDrops, forwardAccepts
	const four, six = "meta nfproto ipv4 ", "meta nfproto ipv6 "
	added4, added6 := strings.ReplaceAll(added, "+", "+"+four), strings.ReplaceAll(added, "+", "+"+six)
	for name, chains := range map[string]string{
		"a policy":             drops + "ip daddr 192.0.2.7 drop; ip6 daddr 2001:db8::7 drop" + added + "}",
		"a catch-all for each": accepts + "tcp dport 25 drop" + added4 + four + "drop" + added6 + six + "drop; }",
		"in the other order":   accepts + "tcp dport 25 drop" + added6 + six + "drop" + added4 + four + "drop; }",
		"each with its ICMP": accepts + added + "log; reject with tcp reset; ip6 nexthdr udp reject; " +
			"reject with icmp admin-prohibited; reject with icmpv6 admin-prohibited; }",
		"ICMPv6 before the policy": drops + added6 + "reject with icmpv6 admin-prohibited" + added4 + "}",
		"IPv4 is done first":       accepts + gone + added4 + four + "drop; ip6 daddr 2001:db8::7 drop" + added6 + six + "drop; }",
		"IPv6 is done first":       accepts + added6 + six + "drop; ip daddr 192.0.2.7 drop" + added4 + four + "drop; }",
		"only IPv4 is refused":     accepts + added4 + four + "drop; ip6 daddr 2001:db8::7 drop; }",
		"only IPv4 is accepted":    drops + four + "accept; tcp dport 25 drop" + added6 + "}",
		"a chain for each": "chain four { tcp dport 25 drop" + added4 + "drop; }\nchain six { tcp dport 26 drop" + added6 + "drop; }\n" +
			accepts + six + "jump six;" + four + "jump four; }",
		"a ban on IPv6":                   accepts + six + "drop; }",
		"a ban on IPv6 before the policy": drops + six + "drop" + added + "}",
		"a ban on IPv6 before rules":      drops + six + "reject; tcp dport 22 accept" + added + "}",
		"a ban on all but IPv4":           drops + "meta nfproto != ipv4 drop" + added + "}",
		"a ban on IPv6 through a chain":   "chain deny { limit rate 1/second log; drop; }\n" + accepts + six + "jump deny" + added + "jump deny; }",
	} {
		t.Run(name, func(t *testing.T) { arrangedTable(t, true, "inet filter", chains) })
	}
}

// TestOpeningsWithoutIPv6 checks that the rules for IPv6 go when tasks lose IPv6, and that Warden
// opens nothing in its own table.
func TestOpeningsWithoutIPv6(t *testing.T) {
	arrangedTable(t, false, "ip6 filter", forwardDrops+pairGone+"}")
	gone4, gone6 := strings.ReplaceAll(pairGone, "\n-", "\n-meta nfproto ipv4 "), strings.ReplaceAll(pairGone, "\n-", "\n-meta nfproto ipv6 ")
	arrangedTable(t, false, "inet filter", forwardAccepts+gone6+"meta nfproto ipv6 drop"+gone4+pairAdded+"meta nfproto ipv4 drop; }")
	arrangedTable(t, true, "ip6 warden", forwardDrops+"}")
}

// ufwAndDocker holds the forward rules of a host with ufw and Docker, after `ufw default reject
// routed`.
const ufwAndDocker = `*filter
:FORWARD DROP [0:0]
:DOCKER-USER - [0:0]
:ufw-user-forward - [0:0]
:ufw-after-logging-forward - [0:0]
:ufw-reject-forward - [0:0]
:ufw-track-forward - [0:0]
-A FORWARD -j DOCKER-USER
-A FORWARD -i docker0 -j ACCEPT
-A FORWARD -j ufw-user-forward
+-A FORWARD -i wd+ -m comment --comment warden -j ACCEPT
+-A FORWARD -o wd+ -m comment --comment warden -j ACCEPT
-A FORWARD -j ufw-after-logging-forward
-A FORWARD -j ufw-reject-forward
-A FORWARD -j ufw-track-forward
-A DOCKER-USER -s 192.0.2.8/32 -j DROP
--A DOCKER-USER -i wd+ -m comment --comment warden -j ACCEPT
--A DOCKER-USER -o wd+ -m comment --comment warden -j ACCEPT
-A DOCKER-USER -j RETURN
-A ufw-user-forward -d 192.0.2.7/32 -j DROP
-A ufw-after-logging-forward -m limit --limit 3/min -j LOG --log-prefix "[UFW BLOCK] "
-A ufw-reject-forward -p tcp -j REJECT --reject-with tcp-reset
-A ufw-reject-forward -m comment --comment all -j REJECT
COMMIT
`

func TestOpeningsInIptables(t *testing.T) {
	eachSpelling(t, func(t *testing.T, hasIPv6 bool, spell func(string) string) {
		arranged(t, hasIPv6, spell(ufwAndDocker), []string{spell("iptables-nft-restore")}, []string{spell("iptables-nft"), "-S"})
	})
}

// loadRules loads text into a new namespace with the command load, and returns the namespace. Rules
// may be marked with a leading + or -. It skips the rules whose mark is without, and strips the
// mark from the others. The dash of the iptables option -A is not a mark.
func loadRules(t *testing.T, text, without string, load []string) string {
	t.Helper()
	text = regexp.MustCompile(`(?m)^([+-])(-A|[io]ifname|meta).*\n`).ReplaceAllStringFunc(text, func(line string) string {
		if line[:1] == without {
			return ""
		}
		return line[1:]
	})
	ns, path := namespace(t), filepath.Join(t.TempDir(), "rules")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	program(t, ns, append(load, path)...)
	return ns
}

func arranged(t *testing.T, hasIPv6 bool, text string, load, list []string) {
	t.Helper()
	f := newFilter(loadRules(t, text, "+", load), false)
	defer f.close()
	f.hasIPv6 = hasIPv6
	f.openNeighbours()
	if got, want := program(t, f.netns, list...), program(t, loadRules(t, text, "-", load), list...); got != want {
		t.Errorf("the rules are\n%s\nwant\n%s", got, want)
	}
	if !f.openNeighbours() || f.blocked != nil {
		t.Errorf("the second openNeighbours() changed rules, or found %v", f.blocked)
	}
	must(t, f.closeNeighbours())
	if got := program(t, f.netns, list...); regexp.MustCompile(`wd[*+]"? (counter|-m)`).MatchString(got) {
		t.Errorf("after closeNeighbours() the rules are\n%s", got)
	}
}

// needLegacy skips the test on a kernel without legacy iptables.
func needLegacy(t *testing.T) {
	wire.NeedRoot(t)
	for _, name := range []string{"ip", "ip6"} {
		if _, err := os.Stat("/proc/net/" + name + "_tables_names"); err != nil {
			t.Skip("needs a kernel with legacy iptables")
		}
	}
}

// TestLegacyHint checks that running the commands in the hint resolves the finding.
func TestLegacyHint(t *testing.T) {
	needLegacy(t)
	eachSpelling(t, func(t *testing.T, hasIPv6 bool, spell func(string) string) {
		tables := spell("iptables-legacy")
		text := regexp.MustCompile(`(?m)^--A.*\n`).ReplaceAllString(spell(ufwAndDocker), "")
		f := filter{netns: loadRules(t, text, "+", []string{tables + "-restore"})}
		program(t, f.netns, tables, "-A", "INPUT", "-p", "tcp", "--dport", "22", "-j", "ACCEPT")
		program(t, f.netns, tables, "-P", "INPUT", "DROP")
		if found, err := f.legacy(); hasIPv6 && (found != nil || err != nil) {
			t.Errorf("while tasks have no IPv6, legacy() = %v, %v, want nothing", found, err)
		}
		f.hasIPv6 = hasIPv6
		found, err := f.legacy()
		want := "run `TABLES -I FORWARD 4 -i wd+ -j ACCEPT` and `TABLES -I FORWARD 4 -o wd+ -j ACCEPT` and `TABLES -A INPUT -i wd+ -j ACCEPT`"
		want = strings.ReplaceAll(want, "TABLES", hostprog.InAnyShell(tables))
		if err != nil || found.GetHint() != want {
			t.Fatalf("legacy() = %v, %v, want the hint %s", found, err, want)
		}
		for _, command := range regexp.MustCompile("`(.*?)`").FindAllStringSubmatch(want, -1) {
			program(t, f.netns, strings.Fields(command[1])...)
		}
		if found, err := f.legacy(); found != nil || err != nil {
			t.Errorf("after the commands, legacy() = %v, %v, want nothing", found, err)
		}
	})
}

// TestOperatorsRulesHold checks that rules that the operator adds later, to block a destination and
// a client, also apply to tasks.
func TestOperatorsRulesHold(t *testing.T) {
	l := newLab(t, Config{unwatched: true}, func(l *lab) { program(t, l.at["b"], "nft", strictFirewall) })
	l.try("b1", both, "10.99.0.100:7000", "client sees 10.99.0.2")
	l.try("client", both, "10.99.0.2:80", "b1 sees 10.99.0.100")
	for _, side := range []string{"daddr", "saddr"} {
		program(t, l.at["b"], "nft", "add rule inet filter forward", pick(familyUnder(t), "ip", "ip6"), side, twinOf(t, "10.99.0.100"), "drop")
	}
	l.hosts["b"].glance(0)
	l.try("b1", both, "10.99.0.100:7000", silence)
	l.try("client", both, "10.99.0.2:80", silence)
	l.try("client", both, "10.99.0.1:80", silence)
	l.try("a1", both, "10.200.0.5:8080", "b1 sees 10.192.1.2")
}

// TestOwnedTables checks that a table owned by another program affects neither Warden's own table
// nor its rules in other tables. The finding must tell the operator what to do.
func TestOwnedTables(t *testing.T) {
	for name, hint := range map[string]string{
		"firewalld": "`firewall-cmd --zone=trusted --add-interface=wd+`",
		"another":   "add `iifname \"wd*\" accept` and `oifname \"wd*\" accept` to the chain forward",
	} {
		t.Run(name, func(t *testing.T) {
			var owner filter
			defer owner.close()
			own := func(rules ...exprs) {
				b, owned := newBatch(), &nftables.Table{Family: nftables.TableFamilyINet, Name: name}
				b.replace(owned, tableOwner)
				b.chain(owned, hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, 10))
				for _, r := range rules {
					must(t, b.rule(owned, "forward", r))
				}
				must(t, owner.send(b))
			}
			l := newLab(t, Config{unwatched: true}, func(l *lab) {
				owner = newFilter(l.at["b"], false)
				own(drop())
				program(t, l.at["b"], "nft", strictFirewall)
			})
			found, err := l.hosts["b"].Mend(t.Context())
			if err != nil || len(found) != 1 || !strings.Contains(found[0].GetHint(), hint) {
				t.Errorf("Mend() = %v, %v, want one finding with the hint %s", found, err, hint)
			}
			own(rule(iif(ours), accept()), rule(oif(ours), accept()), drop())
			if found, err := l.hosts["b"].Mend(t.Context()); err != nil || len(found) > 0 {
				t.Errorf("after the hint, Mend() = %v, %v, want nothing", found, err)
			}
			l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
			must(t, l.hosts["b"].Remove())
		})
	}
}

// TestHintForOneFamily checks that the hint for an owned table does not let one family skip the
// operator's rules, and that an accept rule for the other family does not hide the finding.
func TestHintForOneFamily(t *testing.T) {
	const six = "add `meta nfproto ipv6 iifname \"wd*\" accept` and `meta nfproto ipv6 oifname \"wd*\" accept` to the chain forward,"
	for _, c := range []struct{ table, rules, want string }{
		{"inet", "meta nfproto ipv4 accept", six},
		{"inet", `meta nfproto ipv4 iifname "wd*" accept`, "add `iifname"},
		{"inet", `meta nfproto ipv4 accept; meta nfproto ipv6 iifname "wd*" accept`, ""},
		{"ip6", "", "add `iifname"},
	} {
		f := newFilter(loadRules(t, "table "+c.table+" other {\n"+forwardDrops+c.rules+"\n}\n}\n", "+", []string{"nft", "-f"}), false)
		defer f.close()
		f.hasIPv6 = true
		tables, err := f.foreignTables()
		must(t, err)
		got := tables[0].findings()
		isRight := len(got) == 1 && strings.Contains(got[0].GetHint(), c.want) && strings.Contains(got[0].GetText(), c.table+" other")
		if (c.want == "" && got != nil) || (c.want != "" && !isRight) {
			t.Errorf("with %q in an %s table, findings() = %v, want the hint %q", c.rules, c.table, got, c.want)
		}
	}
}

// TestOvertakenBatch checks that the kernel rejects a batch if the ruleset has changed since the
// batch's generation.
func TestOvertakenBatch(t *testing.T) {
	f := loadable(t)
	generation, err := f.now()
	must(t, err)
	program(t, f.netns, "nft", strictFirewall)
	b := newBatchAt(generation)
	b.replace(table, 0)
	if err := f.send(b); !errors.Is(err, unix.ERESTART) {
		t.Errorf("send() = %v, want ERESTART", err)
	}
}
