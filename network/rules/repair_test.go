package rules

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"warden/api"
	"warden/network"
)

// talks is a group of open connections that exchange data continuously.
type talks struct {
	said   atomic.Int64
	broken chan error
	stop   context.CancelFunc
	all    sync.WaitGroup
}

// talk opens n connections to an echo server, and keeps them busy.
func (l *lab) talk(n int, from, to string) *talks {
	l.Helper()
	ctx, stop := context.WithCancel(context.Background())
	t := &talks{broken: make(chan error, n), stop: stop}
	l.Cleanup(func() { t.end(l) })
	for range n {
		var c net.Conn
		within(l, l.at[from], func() (err error) {
			c, err = net.DialTimeout("tcp", twinOf(l, to), patience)
			return err
		})
		hello := make([]byte, 64)
		if _, err := c.Read(hello); err != nil {
			l.Fatal(err)
		}
		t.all.Go(func() { // ends when stop is called, or the connection breaks
			defer c.Close()
			for word := []byte("word"); ctx.Err() == nil; {
				// TCP backs off exponentially while its packets are lost during repairs.
				_ = c.SetDeadline(time.Now().Add(time.Minute))
				_, err := c.Write(word)
				if err == nil {
					_, err = io.ReadFull(c, word)
				}
				if err != nil {
					t.broken <- fmt.Errorf("%s -> %s: %w", from, to, err)
					return
				}
				t.said.Add(1)
				select {
				case <-ctx.Done():
				case <-time.After(2 * time.Millisecond): // leave CPU time for other work
				}
			}
		})
	}
	return t
}

// end waits for the last exchange of each connection, and fails the test if a connection has hung.
func (t *talks) end(l *lab) {
	t.stop()
	t.all.Wait()
	for len(t.broken) > 0 {
		l.Errorf("a connection broke in its last exchange: %v", <-t.broken)
	}
}

// goOn fails the test if any of the connections breaks.
func (t *talks) goOn(l *lab, what string) {
	l.Helper()
	for want, end := t.said.Load()+40, time.Now().Add(patience); t.said.Load() < want && time.Now().Before(end); {
		select {
		case err := <-t.broken:
			l.Errorf("%s: %v", what, err)
			return
		case <-time.After(time.Millisecond):
		}
	}
	select {
	case err := <-t.broken:
		l.Errorf("%s: %v", what, err)
	default:
	}
}

// TestOpenConnectionsSurvive breaks each part of a host's network in turn, and checks that open
// connections survive the repair.
func TestOpenConnectionsSurvive(t *testing.T) {
	l := newLab(t, Config{})
	all := []*talks{
		l.talk(10, "a1", "10.192.2.2:8080"), l.talk(10, "a1", "10.200.0.5:8080"), l.talk(10, "client", "10.99.0.1:80"),
		l.talk(5, "b3", "10.200.0.5:8080"), l.talk(5, "b1", "10.99.0.100:7000"), l.talk(5, "a", "127.0.0.1:80"),
	}
	mend := func(node string) {
		t.Helper()
		if _, err := l.hosts[node].Mend(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	events := map[string]func(node string){
		"other tasks come and go": func(string) {
			for i := range 20 {
				task := &api.TaskEndpoint{TaskId: "x1", ServiceId: web, Address: "10.192.3.9", Ready: i%2 == 0}
				l.takeAll(&api.NetworkScope{Id: red, PutTasks: []*api.TaskEndpoint{task}}, &api.NetworkScope{Id: network.PortsScope("default"), PutTasks: []*api.TaskEndpoint{task}})
			}
		},
		"the ruleset is flushed": func(node string) {
			within(t, l.at[node], func() error {
				c := &nftables.Conn{}
				c.FlushRuleset()
				return c.Flush()
			})
			mend(node)
		},
		"policy rules and routes are deleted": func(node string) {
			within(t, l.at[node], func() error {
				err := deleteOwnRules()
				routes, listed := l.hosts[node].ownRoutes(bothFamilies...)
				for _, r := range routes {
					err = errors.Join(err, netlink.RouteDel(&r))
				}
				return errors.Join(err, listed)
			})
			mend(node)
		},
		"the device for passing is deleted": func(node string) {
			within(t, l.at[node], func() error {
				link, err := netlink.LinkByName(passing)
				if err != nil {
					return err
				}
				return netlink.LinkDel(link)
			})
			mend(node)
		},
		"the process starts again": func(node string) {
			must(t, l.hosts[node].Close())
			h, err := New(Config{Netns: l.at[node]})
			must(t, err)
			l.hosts[node] = h
			t.Cleanup(func() { h.Close() })
			s := l.states[node]
			must(t, h.Apply(s, network.Delta{}, l.ways))
			mend(node)
		},
	}
	for what, event := range events {
		for _, node := range []string{"a", "b"} {
			event(node)
			for _, talks := range all {
				talks.goOn(l, what+" on "+node)
			}
		}
	}
	for _, talks := range all {
		talks.end(l)
	}
	paths(l)
}

// TestOpenConnectionsWaitForTheirRoute deletes a route, so that only the route for the whole pool
// remains, as happens briefly during a repair. New connections are refused, but open ones must
// survive.
func TestOpenConnectionsWaitForTheirRoute(t *testing.T) {
	l := newLab(t, Config{})
	for from, route := range map[string]struct{ node, prefix string }{"a1": {"a", labNodes[1].GetBlocks()[0]}, "b": {"b", "10.192.2.2/32"}} {
		var c net.Conn
		word := make([]byte, 64)
		within(t, l.at[from], func() (err error) {
			c, err = net.DialTimeout("tcp4", "10.192.2.2:8080", patience)
			return err
		})
		defer c.Close()
		must(t, c.SetDeadline(time.Now().Add(time.Minute)))
		_, err := c.Read(word)
		must(t, err)
		within(t, l.at[route.node], func() error {
			return netlink.RouteDel(&netlink.Route{Table: tableNodes, Dst: ipNet(netip.MustParsePrefix(route.prefix)), Scope: netlink.SCOPE_NOWHERE})
		})
		_, err = c.Write([]byte("word"))
		must(t, err)
		l.try(from, "tcp", "10.192.2.2:8080", refused)
		_, err = l.hosts[route.node].Mend(t.Context())
		must(t, err)
		if n, err := c.Read(word); string(word[:n]) != "word" {
			t.Errorf("the connection from %s says %q, %v", from, word[:n], err)
		}
	}
}

// TestPolicyRulesComeBack deletes the policy rules, as systemd-networkd does when it starts. The
// guard must restore them without a call of Mend.
func TestPolicyRulesComeBack(t *testing.T) {
	l := newLab(t, Config{})
	within(t, l.at["b"], deleteOwnRules)
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
	l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
}

// TestFirewallRulesComeBack simulates the reload of a firewall. The guard must insert Warden's
// rules without a call of Mend.
func TestFirewallRulesComeBack(t *testing.T) {
	l := newLab(t, Config{})
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
	program(t, l.at["b"], "iptables-nft", "-P", "FORWARD", "DROP")
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
}

// TestGlanceTakesNothingForSeen checks that glance returns the generation from before its repair,
// so that it does not miss a change that a firewall makes during the repair.
func TestGlanceTakesNothingForSeen(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["b"]
	program(t, l.at["b"], "iptables-nft", "-P", "FORWARD", "DROP")
	before, err := h.filter.now()
	if err != nil {
		t.Fatal(err)
	}
	if got := h.glance(0); got != before {
		t.Errorf("glance = generation %d, want %d, that of before it mended", got, before)
	}
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
}

// TestCallersOfATaskThatEnded checks that Mend copes with a failed neighbour entry. The kernel
// creates such an entry when a client still sends to a task that has ended.
func TestCallersOfATaskThatEnded(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	within(t, l.at["b"], func() error {
		link, err := netlink.LinkByName(passing)
		if err != nil {
			return err
		}
		return netlink.NeighSet(&netlink.Neigh{LinkIndex: link.Attrs().Index, State: netlink.NUD_FAILED, IP: net.IPv4(10, 192, 2, 9)})
	})
	if _, err := l.hosts["b"].Mend(t.Context()); err != nil {
		t.Errorf("Mend = %v", err)
	}
}

// TestAddressOfATaskThatEnded gives a new task the address of a task that has just ended, as
// happens when addresses are scarce. Detaching the old task must not affect the new one.
func TestAddressOfATaskThatEnded(t *testing.T) {
	l := newLab(t, Config{})
	l.at["b9"] = namespace(t)
	if err := l.hosts["b"].Attach(Local{TaskID: "b9", Address: "10.192.2.2", Networks: []string{red}, Service: web}, l.at["b9"]); err != nil {
		t.Fatal(err)
	}
	serve(t, l.at["b9"], "b9", ":8080")
	if err := l.hosts["b"].Detach("b1"); err != nil {
		t.Fatal(err)
	}
	l.try("a1", both, "10.192.2.2:8080", "b9 sees 10.192.1.2")
}

// TestTaskIsAttachedAgain checks that a task still receives connections through its own node after
// a new process has attached it again.
func TestTaskIsAttachedAgain(t *testing.T) {
	l := newLab(t, Config{})
	must(t, l.hosts["b"].Attach(labTasks[1].Local, l.at["b1"]))
	l.try("b3", both, "10.200.0.5:8080", "b1 sees 10.192.2.4")
	l.try("client", both, "10.99.0.2:80", "b1 sees 10.99.0.100")
}
