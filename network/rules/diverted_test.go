package rules

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// ipBatch runs commands of the ip program, one per line, in a namespace.
func ipBatch(t testing.TB, netns, commands string) {
	t.Helper()
	testcluster.Need(t, "ip")
	within(t, netns, func() error {
		cmd := exec.Command("ip", "-batch", "-")
		cmd.Stdin = strings.NewReader(commands + "\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", commands, err, out)
		}
		return nil
	})
}

func TestDiverted(t *testing.T) {
	l := newLab(t, Config{})
	h := l.hosts["b"]
	ipBatch(t, l.at["b"], "link add vpn0 type veth peer name vpn1\naddr add 10.8.0.2/32 dev vpn0\nlink set vpn0 up\nlink set vpn1 up\nroute add default dev vpn0 table 51820")
	for _, step := range []struct{ what, commands, want string }{
		{"a rule for other addresses", "rule add to 198.51.100.0/24 table 51820 priority 7090", ""},
		{"a rule for the pool", "rule add to 10.0.0.0/8 table 51820",
			"policy rule 7089, which sends the packets for 10.192.1.0 to routing table 51820 and the device vpn0"},
		{"the hint was followed", "rule del priority 7089\nrule add table 51820 priority 32000", ""},
		{"a rule with no room before it", "rule add table 51820 priority 3", "and the device vpn0"},
		{"that rule was deleted", "rule del priority 3", ""},
		{"a rule that refuses other packets", "rule add fwmark 7 prohibit priority 50", ""},
		{"a rule that refuses", "rule add to 10.0.0.0/8 prohibit priority 100", "policy rule 100, which discards the packets for 10.192.1.0"},
	} {
		ipBatch(t, l.at["b"], step.commands)
		if got := h.Diverted(); (got == nil) != (step.want == "") || !strings.HasSuffix(got.GetText(), step.want) {
			t.Errorf("Diverted() after %s = %v, want %q", step.what, got, step.want)
		}
	}
	if got, want := h.PolicyFor([]string{"100.64.0.9"}), "policy rule 32000, which sends the packets for 100.64.0.9 to routing table 51820 and the device vpn0"; got != want {
		t.Errorf("PolicyFor(a node behind the VPN) = %q, want %q", got, want)
	}
}
