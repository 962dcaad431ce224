package advertise_test

import (
	"net/netip"
	"strings"
	"testing"

	"warden"
	"warden/advertise"
)

func card(name string, reach advertise.Reach, addrs ...string) advertise.Interface {
	i := advertise.Interface{Name: name, Reach: reach}
	for _, a := range addrs {
		i.Addrs = append(i.Addrs, netip.MustParseAddr(a))
	}
	return i
}

var (
	lo      = card("lo", advertise.Outward, "127.0.0.1", "::1")
	eth0    = card("eth0", advertise.Outward, "10.0.0.5", "2001:db8::5", "fe80::5")
	eth1    = card("eth1", advertise.Outward, "192.0.2.5")
	six     = card("eth0", advertise.Outward, "2001:db8::5", "fe80::5")
	two     = card("eth2", advertise.Outward, "10.1.0.1", "10.1.0.2")
	bare    = card("eth3", advertise.Outward, "fe80::6")
	docker0 = card("docker0", advertise.Inward, "172.17.0.1")
	veth    = card("veth1", advertise.Pair, "10.22.0.1")
)

// TestAddress tries each form of an advertised address on each kind of host.
func TestAddress(t *testing.T) {
	on := func(all ...advertise.Interface) advertise.Host {
		return advertise.Host{Port: "2377", Interfaces: append([]advertise.Interface{lo}, all...)}
	}
	at := func(h advertise.Host, ip string) advertise.Host { h.Listen = netip.MustParseAddr(ip); return h }
	seen := advertise.Host{Seen: netip.MustParseAddr("192.0.2.7")}
	for _, tt := range []struct {
		name  string
		host  advertise.Host
		given string
		want  string // or, after "!", what the reason names
	}{
		{"nothing, one card", on(eth0, docker0), "", "10.0.0.5:2377"},
		{"nothing, beside a container's end", on(eth0, docker0, veth), "", "10.0.0.5:2377"},
		{"nothing, in a container", on(card("eth0", advertise.Pair, "172.17.0.2"), docker0), "", "172.17.0.2:2377"},
		{"nothing, IPv6 only", on(six), "", "[2001:db8::5]:2377"},
		{"nothing, no network", on(docker0, bare), "", "127.0.0.1:2377"},
		{"nothing, several cards", on(eth0, eth1), "", "!10.0.0.5 (eth0), 192.0.2.5 (eth1)"},
		{"nothing, listens at one", at(on(eth0, eth1), "192.0.2.5"), "", "192.0.2.5:2377"},
		{"nothing, listens at loopback", at(on(eth0, eth1), "127.66.7.1"), "", "127.66.7.1:2377"},
		{"port", on(eth0), ":4000", "10.0.0.5:4000"},
		{"interface", on(eth0, eth1), "eth1", "192.0.2.5:2377"},
		{"interface and port", on(eth0, eth1), "eth0:4000", "10.0.0.5:4000"},
		{"interface, IPv6 only", on(six), "eth0", "[2001:db8::5]:2377"},
		{"interface, a bridge", on(eth0, docker0), "docker0", "172.17.0.1:2377"},
		{"interface, loopback", on(eth0), "lo", "127.0.0.1:2377"},
		{"interface with several addresses", on(two), "eth2", "!10.1.0.1 (eth2), 10.1.0.2 (eth2)"},
		{"interface without one", on(eth0, bare), "eth3", "!eth3 has no address"},
		{"IPv4", on(eth0), "10.0.0.5", "10.0.0.5:2377"},
		{"IPv6", on(eth0), "2001:db8::5", "[2001:db8::5]:2377"},
		{"IPv6 in brackets", on(eth0), "[2001:db8::5]", "[2001:db8::5]:2377"},
		{"IPv6 and port", on(eth0), "[2001:db8::5]:4000", "[2001:db8::5]:4000"},
		{"host name", on(eth0), "m1.example", "m1.example:2377"},
		{"host name and port", on(eth0), "m1.example:4000", "m1.example:4000"},
		{"everywhere", on(eth0), "0.0.0.0", "!nobody can connect to 0.0.0.0"},
		{"everywhere, IPv6", on(eth0), "[::]:2377", "!nobody can connect to ::"},
		{"multicast", on(eth0), "224.0.0.1", "!nobody can connect to 224.0.0.1"},
		{"broadcast", on(eth0), "255.255.255.255", "!nobody can connect to 255.255.255.255"},
		{"port 0", on(eth0), "eth0:0", "!port"},

		{"seen", seen, ":2377", "192.0.2.7:2377"},
		{"seen, IPv6", advertise.Host{Seen: netip.MustParseAddr("2001:db8::9")}, ":2377", "[2001:db8::9]:2377"},
		{"seen, another address", seen, "10.0.0.1:1", "10.0.0.1:1"},
		{"seen, a name", seen, "manager-1.example:2377", "manager-1.example:2377"},
		{"not seen", advertise.Host{}, ":2377", "!not known"},
	} {
		got, err := tt.host.Address(tt.given)
		if reason, bad := strings.CutPrefix(tt.want, "!"); bad {
			if warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s: Address(%q) = %q, %v, want [invalid] with a hint and %q", tt.name, tt.given, got, err, reason)
			}
		} else if err != nil || got != tt.want {
			t.Errorf("%s: Address(%q) = %q, %v, want %q", tt.name, tt.given, got, err, tt.want)
		}
	}
	for _, bad := range []string{"", ":", "10.0.0.1", "10.0.0.1:", "10.0.0.1:0", "10.0.0.1:65536", "10.0.0.1:02377", "10.0.0.1:+2377", "10.0.0.1:http",
		"0.0.0.0:2377", "[::]:2377", "224.0.0.1:2377", "[::ffff:10.0.0.1]:2377", "[fe80::1%eth0]:2377", "a b:2377", "a/b:2377", "a\x00:2377",
		"user@host:2377", strings.Repeat("a", 300) + ":2377", "2001:db8::1:2377"} {
		if got, err := seen.Address(bad); warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" {
			t.Errorf("as another host sees it, Address(%q) = %q, %v, want [invalid] with a hint", bad, got, err)
		}
	}
}

// Without a given host, a joining node sends only its port, and the manager adds the address that
// it sees. A node that listens at one address sends that address.
func TestOpen(t *testing.T) {
	h := advertise.Host{Port: "2377", Interfaces: []advertise.Interface{lo, eth0, eth1}}
	for given, want := range map[string]string{"": ":2377", ":4000": ":4000", "eth1": "192.0.2.5:2377", "m1.example": "m1.example:2377"} {
		if got, err := h.Open(given); err != nil || got != want {
			t.Errorf("Open(%q) = %q, %v, want %q", given, got, err, want)
		}
	}
	h.Listen = netip.MustParseAddr("10.0.0.5")
	if got, err := h.Open(""); err != nil || got != "10.0.0.5:2377" {
		t.Errorf("Open of a host that listens at one address = %q, %v", got, err)
	}
}

// TestFollow checks which address a manager advertises after a restart, or after the host's
// addresses have changed.
func TestFollow(t *testing.T) {
	const all = "0.0.0.0:2377"
	own := func(address string) advertise.Kept { return advertise.Kept{Listen: all, Own: address} }
	moved, both := card("eth0", advertise.Outward, "10.0.0.9"), []advertise.Interface{eth1, card("eth0", advertise.Outward, "10.0.0.9")}
	for _, tt := range []struct {
		name     string
		has      []advertise.Interface
		address  string
		was, now advertise.Kept
		want     string
	}{
		{"nothing changed", []advertise.Interface{eth0, eth1}, "192.0.2.5:2377", own("192.0.2.5:2377"), advertise.Kept{Listen: all}, "192.0.2.5:2377"},
		{"another address", []advertise.Interface{moved}, "10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Listen: all}, "10.0.0.9:2377"},
		{"another address on one of two cards", both, "10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Listen: all}, "10.0.0.9:2377"},
		{"another card", []advertise.Interface{eth1, docker0}, "10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Listen: all}, "192.0.2.5:2377"},
		{"IPv6 instead", []advertise.Interface{six}, "10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Listen: all}, "[2001:db8::5]:2377"},
		{"no address for now", []advertise.Interface{bare, docker0}, "10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Listen: all}, "10.0.0.5:2377"},
		{"translated", []advertise.Interface{eth0}, "203.0.113.1:4000", own(""), advertise.Kept{Listen: all}, "203.0.113.1:4000"},
		{"nothing kept", []advertise.Interface{moved}, "10.0.0.5:2377", advertise.Kept{}, advertise.Kept{Listen: all}, "10.0.0.5:2377"},
		{"a name", []advertise.Interface{moved}, "m1.example:2377", own(""), advertise.Kept{Listen: all}, "m1.example:2377"},
		{"a new flag", []advertise.Interface{eth0, eth1}, "10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Advertise: "eth1", Listen: all}, "192.0.2.5:2377"},
		{"a flag that a call overruled", []advertise.Interface{eth0, eth1}, "10.0.0.5:2377", advertise.Kept{Advertise: "eth1", Listen: all}, advertise.Kept{Advertise: "eth1", Listen: all}, "10.0.0.5:2377"},
		{"the flag's interface has another address", both, "10.0.0.5:2377", advertise.Kept{Advertise: "eth0", Listen: all, Own: "10.0.0.5:2377"}, advertise.Kept{Advertise: "eth0", Listen: all}, "10.0.0.9:2377"},
		{"another port", []advertise.Interface{eth0}, "10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Listen: "0.0.0.0:2400"}, "10.0.0.5:2400"},
		{"another port behind a translated one", []advertise.Interface{eth0}, "203.0.113.1:4000", own(""), advertise.Kept{Listen: "0.0.0.0:2400"}, "203.0.113.1:4000"},
		{"listens elsewhere on loopback", nil, "127.66.7.1:2377", advertise.Kept{Listen: "127.66.7.1:2377", Own: "127.66.7.1:2377"}, advertise.Kept{Listen: "127.66.7.9:2377"}, "127.66.7.9:2377"},
	} {
		_, port, _ := strings.Cut(tt.now.Listen, ":")
		h := advertise.Host{Port: port, Interfaces: append([]advertise.Interface{lo}, tt.has...)}
		if ip := netip.MustParseAddrPort(tt.now.Listen).Addr(); !ip.IsUnspecified() {
			h.Listen = ip
		}
		if got, err := h.Follow(tt.address, tt.was, tt.now); err != nil || got != tt.want {
			t.Errorf("%s: Follow(%q) = %q, %v, want %q", tt.name, tt.address, got, err, tt.want)
		}
	}
	h := advertise.Host{Port: "2377", Interfaces: []advertise.Interface{lo, eth0}}
	if got, err := h.Follow("10.0.0.5:2377", own("10.0.0.5:2377"), advertise.Kept{Advertise: "0.0.0.0", Listen: all}); warden.CodeOf(err) != warden.CodeInvalid || got != "10.0.0.5:2377" {
		t.Errorf("Follow with a new flag that is no good = %q, %v, want the old address and [invalid]", got, err)
	}
}
