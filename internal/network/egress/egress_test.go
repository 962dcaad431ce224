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
)

func TestSpellings(t *testing.T) {
	for typed, want := range map[string]string{
		"10.1.2.3:5432":          "10.1.2.3:5432/tcp",
		" 10.1.2.3/32:05432/TCP": "10.1.2.3:5432/tcp",
		"0.0.0.0/0:443":          "0.0.0.0/0:443/tcp",
		"10.0.0.2:53":            "10.0.0.2:53/tcp 10.0.0.2:53/udp",
		"10.0.0.2:53/udp":        "10.0.0.2:53/udp",
		"10.1.0.0/16:60-69/udp":  "10.1.0.0/16:60-69/udp",
		"10.1.0.0/16/udp":        "10.1.0.0/16/udp",
		"10.1.2.3/icmp":          "10.1.2.3/icmp",
		"10.1.2.3":               "10.1.2.3",
		"[2001:DB8:0::1]":        "2001:db8::1",
		"[2001:db8::/32]:514":    "[2001:db8::/32]:514/tcp",
		"\ufeff# the office\r\n10.1.2.3:80, 10.1.2.4:80 # web\r\n\r\n10.1.2.3:80\r\n": "10.1.2.3:80/tcp 10.1.2.4:80/tcp",
	} {
		if got, err := egress.Change(nil, nil, []string{typed}); err != nil || strings.Join(got, " ") != want {
			t.Errorf("Change(add %q) = %q, %v; want %q", typed, got, err, want)
		}
	}
}

// A malformed entry is refused with the reason or the right spelling. A stored list must be
// canonical, sorted and free of duplicates.
func TestRefusals(t *testing.T) {
	for typed, want := range map[string]string{
		"db.example:5432":  "no host names",
		"https://10.1.2.3": "not an IP address",
		"10.1.2:80":        "not an IP address",
		"10.1.2.3/33":      "not an IP address",
		"10.1.2.3:80/sctp": "bad port",
		"[fe80::1%1]:80":   "not an IP address",
		"::ffff:10.1.2.3":  "not an IP address",
		"10.1.2.3/24":      "write 10.1.2.0/24, or 10.1.2.3",
		"0.0.0.0:443":      "write 0.0.0.0/0",
		"10.1.2.3:":        "bad port",
		"10.1.2.3:0":       "bad port",
		"10.1.2.3:65536":   "bad port",
		"10.1.2.3:90-80":   "bad port",
		"10.1.2.3:80/icmp": "ICMP",
		"\xff\xfe1\x000":   "UTF-16",
	} {
		_, err := egress.Change(nil, nil, []string{typed})
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(fmt.Sprint(err, warden.HintOf(err)), want) {
			t.Errorf("Change(add %q) = %v (%s), want %q", typed, err, warden.HintOf(err), want)
		}
	}
	for _, stored := range [][]string{{"10.1.2.3:80"}, {"10.1.2.4", "10.1.2.3"}, {"10.1.2.3", "10.1.2.3"}, {""}} {
		if err := egress.Check(stored); err == nil {
			t.Errorf("Check(%q) = nil, want a refusal", stored)
		}
	}
}

// A list is limited both in its entries and in the ranges that overlapping entries produce.
func TestLimits(t *testing.T) {
	numbered := func(n int, format string) (all []string) {
		for i := range n {
			all = append(all, fmt.Sprintf(format, 1+i>>8, i&255))
		}
		return all
	}
	// The wider entry cuts each of the others into two ranges.
	cut := numbered(egress.EntriesMax-1, "10.0.%d.%d:1-1000")
	for name, c := range map[string]struct {
		add  []string
		want warden.Code
	}{
		"most entries":     {numbered(egress.EntriesMax, "10.0.%d.%d:80"), ""},
		"too many entries": {numbered(egress.EntriesMax+1, "10.0.%d.%d:80"), warden.CodeTooLarge},
		"most ranges":      {append(slices.Clip(cut), "0.0.0.0/0:443"), ""},
		"too many ranges":  {append(cut[1:len(cut):len(cut)], "0.0.0.0/0:443", "0.0.0.0/0:80"), warden.CodeTooLarge},
	} {
		if _, err := egress.Change(nil, nil, c.add); (err == nil) != (c.want == "") || err != nil && warden.CodeOf(err) != c.want {
			t.Errorf("%s: Change = %v, want %q", name, err, c.want)
		}
	}
}

// Whatever parses has a spelling that parses to the same rule.
func TestOneSpelling(t *testing.T) {
	pieces := []string{"10.1.2.0", "0.0.0.0", "2001:db8::", "::", "[", "]", ":", "/", "/24", "/0", ":53", ":80",
		"-", "-90", "/udp", "/ICMP", "%", " "}
	rapid.Check(t, func(t *rapid.T) {
		typed := rapid.SampledFrom(pieces[:5]).Draw(t, "start") + strings.Join(rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 4).Draw(t, "rest"), "")
		rules, _ := egress.Parse(typed)
		for _, r := range rules {
			if again, err := egress.Parse(r.String()); err != nil || !slices.Equal(again, []egress.Rule{r}) {
				t.Fatalf("Parse(%q) = %v, whose spelling gives %v, %v", typed, r, again, err)
			}
		}
	})
}

// The entries, Allows and the kernel's form agree on every call, and the kernel's sets have no
// overlaps. The entries are drawn from a small space, so that most of them overlap.
func TestListAgreesWithItsEntries(t *testing.T) {
	address := func(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}) }
	protocols := []egress.Protocol{egress.TCP, egress.UDP, egress.ICMP, egress.All}
	rules := rapid.Custom(func(t *rapid.T) egress.Rule {
		r := egress.Rule{Protocol: rapid.SampledFrom(protocols).Draw(t, "protocol"), Last: 65535}
		bits := rapid.SampledFrom([]int{32, 31, 30, 29, 0}).Draw(t, "bits")
		r.Prefix = netip.PrefixFrom(address(rapid.IntRange(0, 7).Draw(t, "host")), bits).Masked()
		if r.Protocol >= egress.TCP && rapid.IntRange(0, 5).Draw(t, "ports") < 5 {
			r.First = rapid.Uint16Range(1, 8).Draw(t, "first")
			r.Last = rapid.Uint16Range(r.First, 8).Draw(t, "last")
		}
		return r
	})
	count := func(rules []egress.Rule, call egress.Rule) (n int) {
		for _, r := range rules {
			fits := r.Protocol == egress.All || r.Protocol == call.Protocol && r.First <= call.First && call.First <= r.Last
			if fits && r.Prefix.Contains(call.Prefix.Addr()) {
				n++
			}
		}
		return n
	}
	rapid.Check(t, func(t *rapid.T) {
		drawn, entries := rapid.SliceOfN(rules, 0, 12).Draw(t, "rules"), []string{"::/0"}
		for _, r := range drawn {
			entries = append(entries, r.String())
		}
		list := egress.New(true, entries)
		prefixes, ranges := list.Disjoint()
		var hosts []egress.Rule
		for _, p := range prefixes {
			hosts = append(hosts, egress.Rule{Prefix: p})
		}
		for i := range 9 * 10 * 3 {
			call := egress.Call(netip.AddrPortFrom(address(i%9), uint16(i/9%10)), protocols[i/90])
			want, inHosts, inRanges := count(drawn, call) > 0, count(hosts, call), count(ranges, call)
			if list.Allows(call) != want || inHosts+inRanges > 0 != want || inHosts > 1 || inRanges > 1 {
				t.Fatalf("Allows(%v) = %t, in %d hosts and %d ranges; want %t", call, list.Allows(call), inHosts, inRanges, want)
			}
		}
	})
}
