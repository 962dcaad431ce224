package rules

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/network"
)

// strictFirewall drops unknown traffic, so Warden has to insert its rules.
const strictFirewall = `table inet filter {
	chain input { type filter hook input priority 0; policy drop; ct state established,related accept; iifname { "lo", "eth0" } accept; }
	chain forward { type filter hook forward priority 0; policy drop; ct state established,related accept; }
}`

// save writes a node's ruleset to a file, as operators do.
func (l *lab) save(node string) (path, text string) {
	l.Helper()
	path, text = filepath.Join(l.TempDir(), "nftables.conf"), program(l, l.at[node], "nft", "list", "ruleset")
	must(l, os.WriteFile(path, []byte("flush ruleset\n"+text), 0o600))
	return path, text
}

// TestSavedRulesetLoadsAtBoot loads a saved ruleset into a namespace that has none of Warden's
// devices, and starts a Host there.
func TestSavedRulesetLoadsAtBoot(t *testing.T) {
	l := newLab(t, Config{unwatched: true}, func(l *lab) {
		// Turn forwarding off, so that setClosed gets elements.
		within(t, l.at["b"], sysctl{"ipv4/ip_forward", 0}.set)
		program(t, l.at["b"], "nft", strictFirewall)
	})
	path, text := l.save("b")
	// Remove the owner flag, because an owned table would be deleted when nft exits.
	text = strings.NewReplacer("flags owner,persist", "", "flags owner", "").Replace(text)
	booted := namespace(t)
	program(t, booted, "nft", "-f", path)
	must(t, os.WriteFile(path, []byte("flush ruleset\n"+text), 0o600))
	program(t, booted, "nft", "-f", path)

	h, err := New(Config{Netns: booted, unwatched: true})
	must(t, err)
	defer h.Close()
	if closed := h.elements.has[setClosed]; len(closed) > 0 {
		t.Errorf("the Host took the devices %v from the saved table", closed)
	}
	must(t, h.Apply(&network.State{Settings: l.states["b"].Settings}, network.Delta{}, l.ways))
	now := program(t, booted, "nft", "list", "ruleset")
	if task := labTasks[1].Address; !strings.Contains(text, task) || strings.Contains(now, task) {
		t.Errorf("the task %s should be in the saved table and not in the new one:\n%s", task, now)
	}
	if got, want := strings.Count(now, `comment "warden"`), 3; got != want {
		t.Errorf("the operator's table has %d rules of ours, want %d", got, want)
	}
}

// TestSavedRulesetLoadsAgain simulates a restart of nftables.service on a running node.
func TestSavedRulesetLoadsAgain(t *testing.T) {
	l := newLab(t, Config{unwatched: true}, func(l *lab) { program(t, l.at["b"], "nft", strictFirewall) })
	h := l.hosts["b"]
	seen := h.glance(0)
	path, _ := l.save("b")
	h.filter.saved.patterns = []string{path}
	h.glance(seen)
	program(t, l.at["b"], "nft", "-f", path)
	h.glance(seen)

	// Until the Host replaces it, the saved copy of the table keeps networks apart and services
	// reachable.
	path, _ = l.save("b")
	program(t, l.at["b"], "nft", "-f", path)
	l.try("a1", both, "10.200.0.5:8080", "b1 sees 10.192.1.2")
	l.try("b1", both, "172.30.5.3:8080", refused)
	l.try("client", both, "10.99.0.2:80", "b1 sees 10.99.0.100")
	h.filter.saved.patterns = nil
	h.glance(seen)
	if same, err := h.filter.isIntact(h.elements, true); !same || h.filter.loadedFlags != h.filter.flags {
		t.Errorf("isIntact() = %v, %v with flags %#x, want true with flags %#x", same, err, h.filter.loadedFlags, h.filter.flags)
	}
}
