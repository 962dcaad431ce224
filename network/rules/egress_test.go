package rules

import (
	"strings"
	"testing"
)

// TestEgressProgramComesBack checks that Mend restores the BPF program. Without it, a client that
// connects through another node gets no answer.
func TestEgressProgramComesBack(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["b"]
	if h.filter.isBlind {
		t.Fatal("the kernel did not take the program")
	}
	program(t, l.at["b"], "tc", "qdisc", "del", "dev", passing, "clsact")
	l.try("client", both, "10.99.0.1:80", silence)
	_, err := h.Mend(t.Context())
	must(t, err)
	l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
}

// TestEgressTableIsRemoved checks that load removes the egress table of older releases, which would
// keep a saved ruleset from loading.
func TestEgressTableIsRemoved(t *testing.T) {
	f := loadable(t)
	program(t, f.netns, "nft", "add", "table", "netdev", egressTable.Name)
	must(t, f.load(gateway, newElements()))
	if got := program(t, f.netns, "nft", "list", "tables"); strings.Contains(got, "netdev") {
		t.Errorf("nft list tables = %s, want no table of the family netdev", got)
	}
}
