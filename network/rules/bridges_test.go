package rules

import (
	"slices"
	"strings"
	"testing"
)

// TestEngineBridges puts a container on a bridge of node b, and publishes its port 80 as 8000.
func TestEngineBridges(t *testing.T) {
	const answer = "plain sees 172.17.0.1"
	for _, c := range []struct{ bridge, setup, want string }{
		{"docker0", "iptables-nft -P FORWARD DROP", refused},
		{"br-0123456789ab", "iptables-nft -P FORWARD ACCEPT", refused},
		{"chosen", "iptables-nft -N DOCKER; iptables-nft -A FORWARD -o chosen -j DOCKER", refused},
		{"br-lan", "iptables-nft -P FORWARD DROP", answer},
		{"uplink", "iptables-nft -N DOCKER; iptables-nft -A FORWARD -o uplink -j DOCKER; " +
			"ip tuntap add card mode tap; ip link set card master uplink", answer},
	} {
		t.Run(c.bridge, func(t *testing.T) {
			l := newLab(t, Config{unwatched: true})
			run := func(commands string) {
				for command := range strings.SplitSeq(commands, ";") {
					command = strings.ReplaceAll(twinOf(t, command), "iptables", pick(familyUnder(t), "iptables", "ip6tables"))
					program(t, l.at["b"], strings.Fields(command)...)
				}
			}
			l.at["plain"] = namespace(t)
			cable(t, l.at["b"], "veth1", l.at["plain"], "eth0")
			run("ip link add " + c.bridge + " address 02:00:00:00:00:01 type bridge; ip link set veth1 master " + c.bridge)
			address(t, l.at["b"], c.bridge, "172.17.0.1/16")
			address(t, l.at["plain"], "eth0", "172.17.0.2/16")
			gate(t, l.at["plain"], "172.17.0.1")
			serve(t, l.at["plain"], "plain", ":80")
			early := l.connect("b1", "tcp", "172.17.0.2:80")
			run(c.setup + "; iptables-nft -t nat -A PREROUTING -p tcp --dport 8000 -j DNAT --to 172.17.0.2:80")
			l.hosts["b"].glance(0)

			l.try("b1", both, "172.17.0.2:80", c.want)
			if got := exchanges(early, patience); got != (c.want == answer) {
				t.Errorf("an earlier connection is open: %v, want %v", got, !got)
			}
			l.try("b1", "tcp", "10.99.0.2:8000", answer)
			l.try("plain", both, "10.99.0.2:80", "b1 sees 172.17.0.2")
			l.judgeAgrees()

			l.flush("b") // removes the engine's rules, too
			l.restoreTable("b")
			l.try("b1", "tcp", "172.17.0.2:80", c.want)
		})
	}
}

func TestEngineBridgesInLegacyIptables(t *testing.T) {
	needLegacy(t)
	const text = "*filter\n:DOCKER - [0:0]\n-A FORWARD -o chosen -j DOCKER\n-A FORWARD ! -o other -j DOCKER\nCOMMIT\n"
	for _, k := range []legacyKind{legacyIPv4, legacyIPv6} {
		chains, err := k.read(loadRules(t, text, "+", []string{k.name + "tables-legacy-restore"}))
		if got := chains.engineBridges(); err != nil || !slices.Equal(got, []string{"chosen"}) {
			t.Errorf("in %stables, engineBridges() = %q, %v, want only chosen", k.name, got, err)
		}
	}
}
