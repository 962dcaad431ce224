package rules

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/network"
	"warden/test/testcluster"
)

// vpn gives a node the device vpn0, with the host "remote" at its other end. That host has the
// address 100.64.0.9, and 10.200.7.9 from the pool.
func (l *lab) vpn(node string) {
	l.at["remote"] = namespace(l)
	cable(l, l.at[node], "vpn0", l.at["remote"], "eth0")
	address(l, l.at[node], "vpn0", "100.64.0.1/32")
	address(l, l.at["remote"], "eth0", "100.64.0.9/24")
	address(l, l.at["remote"], "eth0", "10.200.7.9/32")
}

// awaitPriorities waits until Warden's policy rules on a node have exactly these priorities.
func (l *lab) awaitPriorities(node string, want ...int) {
	l.Helper()
	testcluster.Await(l.T, patience, func() error {
		return inside(l.at[node], func() error {
			all, err := netlink.RuleList(netlink.FAMILY_V4)
			var got []int
			for _, r := range all {
				if r.Protocol == protocolOurs && r.Priority != lastPriority {
					got = append(got, r.Priority)
				}
			}
			if got = slices.Compact(got); !slices.Equal(got, want) {
				return fmt.Errorf("the priorities on node %s = %v, %v, want %v", node, got, err, want)
			}
			return nil
		})
	})
}

// TestBesideTailscale gives two nodes the rules of Tailscale 1.102 with an exit node. Node a has
// them first. Node b gets them while no process runs, which leaves what an upgrade finds.
func TestBesideTailscale(t *testing.T) {
	up := func(l *lab, node string) {
		l.vpn(node)
		ipBatch(t, l.at[node], `rule add fwmark 0x80000/0xff0000 table main priority 5210
			rule add fwmark 0x80000/0xff0000 unreachable priority 5250
			rule add table 52 priority 5270
			route add default dev vpn0 table 52
			route add throw 10.99.0.0/24 table 52`)
		program(t, l.at[node], "nft", `table ip tailscale {
			chain restore { type filter hook prerouting priority -150;
				ct state established ct mark & 0xff0000 != 0 meta mark set ct mark & 0xff0000; }
			chain forward { type filter hook forward priority 0; iifname vpn0 meta mark set meta mark & 0xff00ffff | 0x40000; }
			chain source { type nat hook postrouting priority 100; meta mark & 0xff0000 == 0x40000 masquerade; }
		}`)
	}
	l := newLab(t, Config{unwatched: true}, func(l *lab) { up(l, "a") })
	l.try("remote", both, "100.64.0.1:80", "b1 sees 100.64.0.9")
	up(l, "b")
	l.restart("b")
	l.awaitPriorities("b", 5207, 5208, 5209)
	for _, task := range labTasks[1:4] {
		must(t, l.hosts["b"].Attach(task.Local, l.at[task.TaskID]))
	}
	paths(l)

	// The mark of a connection from node 0x400 looks like Tailscale's.
	c := api.Clone(labNodes[2])
	settings := api.Clone(l.states["c"].Settings)
	c.Number, settings.Number = 0x400, 0x400
	peers := &api.NetworkScope{Id: network.PeersScope("default"), PutPeers: []*api.NetworkPeer{c}}
	l.take("c", &api.NetworkSet{Settings: settings, Scopes: []*api.NetworkScope{peers}})
	l.takeAll(peers)
	l.try("client", both, "10.99.0.3:80", "b1 sees 10.99.0.100")

	// With a route that covers the pool, the host keeps the addresses that the cluster does not
	// use.
	ipBatch(t, l.at["b"], "route add 10.0.0.0/8 dev vpn0 table 52")
	serve(t, l.at["remote"], "remote", "10.200.7.9:22")
	l.hosts["b"].nextLook = time.Time{}
	if found, err := l.hosts["b"].Mend(t.Context()); err != nil || len(found) != 1 || found[0].GetClass() != api.FindingPool {
		t.Errorf("Mend() = %v, %v, want the overlap", found, err)
	}
	l.try("b", both, "10.200.7.9:22", "remote sees 100.64.0.1")
	l.try("b3", both, "10.192.1.2:8080", "a1 sees 10.192.2.4")
	l.try("b", both, "10.200.0.5:8080", "b1 sees 10.192.2.1")
	must(t, l.hosts["b"].Remove())
	l.awaitPriorities("b")
}

// TestBesideWgQuick starts and stops the rules of wg-quick while connections are open.
func TestBesideWgQuick(t *testing.T) {
	for _, cfg := range []Config{{}, {NoEgress: true}} {
		l := newLab(t, cfg)
		l.vpn("b")
		ipBatch(t, l.at["b"], "route add default dev vpn0 table 51820")
		open := l.talk(2, "client", "10.99.0.1:80")
		for _, step := range []struct {
			commands string
			first    int
		}{
			{"rule add not fwmark 51820 table 51820", 7086},
			{"rule add table main suppress_prefixlength 0", 7082},
			// Operators of release 0.4 have this in a PostUp line.
			{"rule del not fwmark 51820 table 51820\nrule add not fwmark 51820 table 51820 priority 32000", 7082},
			{"rule del table 51820\nrule del table main suppress_prefixlength 0", 7090},
		} {
			ipBatch(t, l.at["b"], step.commands)
			l.awaitPriorities("b", step.first, step.first+1, step.first+2)
			open.goOn(l, "after "+step.commands)
			l.try("a1", both, "10.200.0.5:8080", "b1 sees 10.192.1.2")
		}
	}
}

func TestRulesStayBehindTheLocalTable(t *testing.T) {
	all := []netlink.Rule{{Priority: 9, Table: 2004}, {Priority: 100, Table: unix.RT_TABLE_LOCAL}, {Priority: 220, Table: 220}}
	if got := firstPriority(all); got != 217 {
		t.Errorf("firstPriority(%v) = %d, want 217", all, got)
	}
}
