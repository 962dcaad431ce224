package egress_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden"
	"warden/internal/network/egress"
	"warden/internal/network/ipv6"
)

func ruleOf(t *testing.T, entry string) egress.Rule {
	t.Helper()
	rules, err := egress.Parse(entry)
	if err != nil {
		t.Fatal(err)
	}
	return rules[0]
}

func TestForIPv6(t *testing.T) {
	const open, listed = false, true
	for _, c := range []struct {
		listed                    bool
		entries, allowed, refused string
	}{
		{open, "", "2001:db8::1 3fff::1 64:ff9b::192.0.2.1", "fd12::1 fc00::1 64:ff9b:1::1 fe80::1 ff02::1 ::1 4000::1"},
		{open, "[fd12::5]:5432 64:ff9b:1::/48", "[fd12::5]:5432 64:ff9b:1::1 2001:db8::1", "[fd12::5]:22 [fd12::5]:5432/udp [fd12::6]:5432"},
		{open, "::/0 8000::/1 fc00::/6", "2001:db8::1", "fd12::1 64:ff9b:1::1"},
		{open, "10.1.2.3:80", "[64:ff9b::10.1.2.3]:22", "fd12::1"},
		{listed, "", "", "2001:db8::1 [64:ff9b::192.0.2.1]:80 fd12::1"},
		{listed, "[::/0]:443", "[2001:db8::1]:443", "[2001:db8::1]:80 [fd12::1]:443 [64:ff9b::192.0.2.1]:443 [fe80::1]:443"},
		{listed, "10.1.0.0/16:5432", "[64:ff9b::10.1.2.3]:5432", "[64:ff9b::10.2.0.1]:5432 [64:ff9b::10.1.2.3]:22 [64:ff9b:1::10.1.2.3]:5432"},
		{listed, "0.0.0.0/0", "64:ff9b::192.0.2.1", "2001:db8::1"},
		{listed, "64:ff9b::192.0.2.1", "64:ff9b::192.0.2.1", "64:ff9b::192.0.2.2"},
		{listed, "fe80::/10 ::1 fd00:ec2::254 169.254.169.254 nonsense", "", "fe80::1 ::1 fd00:ec2::254 64:ff9b::169.254.169.254"},
	} {
		list := egress.ForIPv6(c.listed, strings.Fields(c.entries))
		for want, calls := range map[bool]string{true: c.allowed, false: c.refused} {
			for call := range strings.FieldsSeq(calls) {
				if got := list.Allows(ruleOf(t, call)); got != want {
					t.Errorf("ForIPv6(%t, %q).Allows(%s) = %t, want %t", c.listed, c.entries, call, got, want)
				}
			}
		}
	}
}

// A node's own calls for a task, to a resolver, a log server or a share, get nothing from NAT64.
func TestAnIPv4EntryOpensNoIPv6AddressToTheNode(t *testing.T) {
	if call := ruleOf(t, "[64:ff9b::10.1.2.3]:514"); egress.New(true, []string{"0.0.0.0/0", "2000::/3"}).Allows(call) {
		t.Errorf("New(0.0.0.0/0, 2000::/3).Allows(%v) = true, want false", call)
	}
}

func TestOnlyPrivateIPv6AddressesNeedAnEntryInAnOpenZone(t *testing.T) {
	for entry, want := range map[string]bool{"fc00::/7": true, "[fd12::5]:80": true, "64:ff9b:1::/48": true,
		"fc00::/6": false, "::/0": false, "2001:db8::1": false, "64:ff9b::/96": false, "10.0.0.0/8": false} {
		if got := ruleOf(t, entry).IsPrivateIPv6(); got != want {
			t.Errorf("IsPrivateIPv6(%s) = %t, want %t", entry, got, want)
		}
	}
}

func TestRoomForIPv6(t *testing.T) {
	// Three wider entries cut each of the others into four ranges.
	entries := []string{"[::/0]:80/tcp", "[::/0]:443/tcp", "[::/0]:514/tcp"}
	for i := range egress.EntriesMax - len(entries) {
		entries = append(entries, fmt.Sprintf("[2001:db8::%x]:1-1000/tcp", i+1))
	}
	if err := egress.CheckIPv6(true, entries); err != nil {
		t.Errorf("CheckIPv6(7,991 ranges) = %v, want nil", err)
	}
	entries[3] = "[::/0]:22/tcp"
	if err := egress.CheckIPv6(true, entries); warden.CodeOf(err) != warden.CodeTooLarge {
		t.Errorf("CheckIPv6(9,984 ranges) = %v, want too large", err)
	}
	if err := egress.CheckIPv6(false, entries); err != nil {
		t.Errorf("CheckIPv6(the same entries in an open zone) = %v, want nil", err)
	}
}

// The kernel's form agrees with Allows on every call, and has no overlaps. An address behind NAT64
// has the verdict of its IPv4 address.
func TestDisjointIPv6AgreesWithAllows(t *testing.T) {
	var targets []netip.Addr
	for _, format := range []string{"2001:db8::%d", "fd12::%d", "64:ff9b::10.0.0.%d", "fe80::%d"} {
		for n := range 4 {
			targets = append(targets, netip.MustParseAddr(fmt.Sprintf(format, n)))
		}
	}
	entries := rapid.Custom(func(t *rapid.T) string {
		a, protocols := rapid.SampledFrom(targets).Draw(t, "address"), []egress.Protocol{egress.TCP, egress.UDP, egress.All}
		if ipv6.NAT64.Contains(a) { // Only IPv4 entries decide there.
			a, protocols = ipv6.Embedded(a), append(protocols, egress.ICMP)
		}
		bits := rapid.SampledFrom([]int{a.BitLen(), a.BitLen() - 1, a.BitLen() - 2, 7, 3, 0}).Draw(t, "bits")
		r := egress.Rule{Prefix: netip.PrefixFrom(a, bits).Masked(), Protocol: rapid.SampledFrom(protocols).Draw(t, "protocol"), Last: 65535}
		if r.Protocol >= egress.TCP {
			r.First = rapid.Uint16Range(1, 5).Draw(t, "first")
			r.Last = rapid.Uint16Range(r.First, 5).Draw(t, "last")
		}
		return r.String()
	})
	rapid.Check(t, func(t *rapid.T) {
		listed, drawn := rapid.Bool().Draw(t, "listed"), rapid.SliceOfN(entries, 0, 12).Draw(t, "entries")
		list, ofIPv4 := egress.ForIPv6(listed, drawn), egress.New(listed, drawn)
		hosts, ranges := list.DisjointIPv6()
		for _, to := range targets {
			for protocol, inIPv4 := range map[egress.Protocol]egress.Protocol{egress.TCP: egress.TCP, egress.UDP: egress.UDP, egress.ICMPv6: egress.ICMP} {
				for port := range uint16(7) {
					inHosts := len(slices.DeleteFunc(slices.Clone(hosts), func(p netip.Prefix) bool { return !p.Contains(to) }))
					inRanges := len(slices.DeleteFunc(slices.Clone(ranges), func(r egress.Rule) bool {
						return !r.Prefix.Contains(to) || r.Protocol != protocol || port < r.First || port > r.Last
					}))
					call := egress.Call(netip.AddrPortFrom(to, port), protocol)
					allowed := list.Allows(call)
					if allowed != (inHosts+inRanges > 0) || inHosts > 1 || inRanges > 1 {
						t.Fatalf("Allows(%v) = %t, but the call is in %d hosts and %d ranges", call, allowed, inHosts, inRanges)
					}
					translated := egress.Call(netip.AddrPortFrom(ipv6.Embedded(to), port), inIPv4)
					if ipv6.NAT64.Contains(to) && allowed != ofIPv4.Allows(translated) {
						t.Fatalf("Allows(%v) = %t, unlike Allows(%v)", call, allowed, translated)
					}
				}
			}
		}
	})
}
