package ipv6_test

import (
	"net/netip"
	"testing"

	"warden/internal/network/ipv6"
)

var addr = netip.MustParseAddr

// Nodes of all releases must agree on these addresses.
func TestATasksAddressEndsInItsIPv4Address(t *testing.T) {
	task := addr("10.192.1.2")
	got := ipv6.OfTask(task)
	if want := addr("fd77:6172:6465:6e00::ac0:102"); got != want || ipv6.Embedded(got) != task {
		t.Errorf("OfTask(%v) = %v, which embeds %v; want %v", task, got, ipv6.Embedded(got), want)
	}
	if ipv6.Tasks.Contains(ipv6.Hidden) {
		t.Errorf("a task can have the address %v, which hides callers", ipv6.Hidden)
	}
}

func TestEmbed(t *testing.T) {
	for p, want := range map[string]string{"0.0.0.0/0": "64:ff9b::/96", "10.1.0.0/16": "64:ff9b::a01:0/112", "192.0.2.1/32": "64:ff9b::c000:201/128"} {
		if got := ipv6.Embed(ipv6.NAT64, netip.MustParsePrefix(p)); got.String() != want {
			t.Errorf("Embed(NAT64, %s) = %v, want %s", p, got, want)
		}
	}
}

func TestIsClosed(t *testing.T) {
	for a, want := range map[string]bool{
		"fe80::1": true, "fd00:ec2::254": true, "fd20:ce::254": true, "64:ff9b::169.254.169.254": true, "64:ff9b::127.0.0.1": true,
		"2001:db8::1": false, "fd20:ce::255": false, "fd12::1": false, "64:ff9b::192.0.2.1": false,
	} {
		if got := ipv6.IsClosed(addr(a)); got != want {
			t.Errorf("IsClosed(%s) = %t, want %t", a, got, want)
		}
	}
}

func TestSharesLink(t *testing.T) {
	own := []netip.Addr{addr("192.0.2.1"), addr("2001:db8:0:1::1")}
	for a, want := range map[string]bool{"2001:db8:0:1:ffff::2": true, "2001:db8::2": false, "192.0.2.1": false, "::ffff:192.0.2.1": false} {
		if got := ipv6.SharesLink(addr(a), own); got != want {
			t.Errorf("SharesLink(%s, %v) = %t, want %t", a, own, got, want)
		}
	}
}
