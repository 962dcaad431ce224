package rules

import (
	"testing"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// loosen makes a chain of a node accept everything, as a compromised node would. It returns a
// function that restores the chain.
func (l *lab) loosen(node, chain string) (tighten func()) {
	l.Helper()
	h := l.hosts[node]
	t := newBatch()
	// Without NLM_F_APPEND, the rule becomes the first of the chain.
	t.message(unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE, table, func() {
		t.text(unix.NFTA_RULE_TABLE, table.Name)
		t.text(unix.NFTA_RULE_CHAIN, chain)
		t.nest(unix.NFTA_RULE_EXPRESSIONS|nested, func() {
			b, err := expr.Marshal(byte(table.Family), accept()[0])
			must(l, err)
			t.attribute(unix.NFTA_LIST_ELEM|nested, b)
		})
	})
	must(l, h.filter.send(t))
	return func() {
		l.Helper()
		_, err := h.Mend(l.Context())
		must(l, err)
	}
}

// drops checks that a forged datagram did not reach a task. send is the result of sending it. drops
// first sends a genuine datagram and waits for its answer, so that the forged one has had time to
// arrive.
func (l *lab) drops(what, source, task, to string, send error) {
	l.Helper()
	if send != nil && send != unix.EPERM {
		l.Fatalf("%s: %v", what, send)
	}
	if got := ask(l.at["a1"], "udp", to, patience); got != task+" sees 10.192.1.2" {
		l.Errorf("%s: afterwards a1 -> %s = %q", what, to, got)
	}
	if l.servers[task].sawFrom(source) {
		l.Errorf("%s: %s arrived", what, source)
	}
}

// A packet with a forged source does not reach a task, whether a task, a node or an outside client
// sends it. The receiving node drops it even if the sender's rules are off.
func TestForgedSources(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	const b1, b2 = "10.192.2.2:8080", "172.30.5.3:8080"

	l.drops("a task claims another task's address", "10.192.3.2", "b1", b1, forge(l.at["b3"], "10.192.3.2", b1))
	l.dropsFragment("b", "b3", "10.192.3.2", b1)
	l.drops("a node claims the address of another node's task", "10.192.3.2", "b1", b1, forge(l.at["a"], "10.192.3.2", b1))
	l.drops("a program of a node passes on", "198.51.100.2", "b1", b1, unwrap(pass(l.at["a"], 1, 2, "10.192.2.1", "198.51.100.2", b1)))

	within(t, l.at["client"], func() error { return routeTo("10.192.0.0/12", "10.99.0.2") })
	l.drops("a client claims a task's address", "10.192.3.2", "b1", b1, forge(l.at["client"], "10.192.3.2", b1))
	l.drops("a client passes on", "198.51.100.1", "b1", b1, pass(l.at["client"], 1, 2, "10.192.2.1", "198.51.100.1", b1))
	l.try("client", both, b1, silence)

	tighten := l.loosen("a", "output")
	l.drops("a node passes on to a port not published", "198.51.100.3", "b2", b2, pass(l.at["a"], 1, 2, "10.192.2.1", "198.51.100.3", b2))
	l.drops("a node passes on from a task's address", "10.192.3.2", "b1", b1, pass(l.at["a"], 1, 2, "10.192.2.1", "10.192.3.2", b1))
	l.drops("a node passes on as another node", "198.51.100.4", "b1", b1, pass(l.at["a"], 0x30201, 2, "10.192.2.1", "198.51.100.4", b1))
	if err := pass(l.at["a"], 1, 2, "10.192.2.1", "198.51.100.5", b1); err != nil {
		t.Fatal(err)
	}
	l.try("a1", "udp", b1, "b1 sees 10.192.1.2")
	if !l.servers["b1"].sawFrom("198.51.100.5") {
		t.Error("a datagram that is passed on as it should be did not arrive: the tests before it say nothing")
	}
	tighten()

	// The receiving node enforces the separation of networks too.
	tighten = l.loosen("c", "sender")
	l.try("c1", both, b2, silence)
	tighten()
}
