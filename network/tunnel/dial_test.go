package tunnel

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"warden/api"
	"warden/network"
	"warden/test/testcluster"
)

const natAddress = "10.99.0.200" // in the hosts' subnet, but unused

func TestAddresses(t *testing.T) {
	self := &api.NetworkPeer{Ips: []string{"192.0.2.1"}, SaidIps: []string{"10.0.0.1", "172.17.0.1"}}
	for name, c := range map[string]struct {
		ips, said []string
		want      string
	}{
		"elsewhere":               {[]string{"192.0.2.2", "10.0.0.2"}, []string{"10.0.0.3"}, "[192.0.2.2 10.0.0.2]"},
		"added behind our NAT":    {[]string{"192.0.2.1", "10.0.0.2"}, []string{"10.0.0.2"}, "[10.0.0.2 192.0.2.1]"},
		"reported behind our NAT": {[]string{"192.0.2.1"}, []string{"10.0.0.2", "172.17.0.1"}, "[10.0.0.2 192.0.2.1]"},
		"reported IPv6":           {[]string{"192.0.2.1"}, []string{"10.0.0.2", "2001:db8::2"}, "[10.0.0.2 192.0.2.1]"},
		"nothing to dial":         {[]string{"192.0.2.1"}, []string{"127.0.0.1", "169.254.0.1", "224.0.0.1", "10.192.0.9", "x"}, "[192.0.2.1]"},
	} {
		if got := fmt.Sprint(addresses(self, &api.NetworkPeer{Ips: c.ips, SaidIps: c.said}, []string{"10.192.0.0/12"})); got != c.want {
			t.Errorf("addresses(%s) = %s, want %s", name, got, c.want)
		}
	}
}

// TestContact checks that a contact keeps a working endpoint, leaves it when it goes silent, and
// returns to it after trying the others.
func TestContact(t *testing.T) {
	first, second, mapped := netip.MustParseAddrPort("192.0.2.1:1"), netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("192.0.2.1:999")
	now := time.Unix(1e9, 0)
	c := &contact{at: first}
	engine := wgtypes.Peer{Endpoint: net.UDPAddrFromAddrPort(mapped), LastHandshakeTime: now, PersistentKeepaliveInterval: keepalive}
	for _, step := range []struct {
		what           string
		after          time.Duration
		sent, received int64
		want           netip.AddrPort
	}{
		{"the peer calls through its NAT", 0, 92, 148, mapped},
		{"a keepalive gets no answer", keepalive, 32, 0, mapped},
		{"another one", keepalive, 32, 0, mapped},
		{"data is sent", time.Second, 1000, 0, mapped},
		{"the answer is not late yet", lostTime / 2, 1000, 0, mapped},
		{"the answer is late", lostTime / 2, 1000, 0, first},
		{"the first address has time left", dialTime / 2, 148, 0, first},
		{"the first address is silent", dialTime, 148, 0, second},
		{"the second address is silent", dialTime, 148, 0, mapped},
		{"the peer answers", lostTime, 148, 92, mapped},
	} {
		now = now.Add(step.after)
		engine.TransmitBytes += step.sent
		engine.ReceiveBytes += step.received
		c.update(engine, now)
		if c.advance([]netip.AddrPort{first, second}, now); c.at != step.want {
			t.Fatalf("%s: the endpoint is %s, want %s", step.what, c.at, step.want)
		}
	}
}

func TestTwoNodesBehindOneNAT(t *testing.T) {
	t.Parallel()
	hosts := newHosts(t, 2)
	for _, h := range hosts {
		h.seenAt, h.said = []string{natAddress}, []string{h.IP()}
		h.open()
	}
	tell(hosts, 0)
	meet(hosts)
}

// TestAllAddressesAreTried gives each node two addresses, of which only the second works. The nodes
// must find that address, and keep it after a restart and a key rotation.
func TestAllAddressesAreTried(t *testing.T) {
	t.Parallel()
	hosts := newHosts(t, 2)
	a, b := hosts[0], hosts[1]
	for _, h := range hosts {
		h.seenAt = []string{fmt.Sprint("10.99.0.", 200+h.Number), h.IP()}
		h.open()
	}
	tell(hosts, 0)
	testcluster.Until(t, "the nodes have met", func() bool { b.mend(); return speaks(b, a, 100*time.Millisecond) })
	b.Close()
	b.begin()
	b.state = network.State{}
	tell(hosts, 0)
	tell(hosts, 1)
	tell(hosts, 1)
	for _, d := range b.devices {
		b.in(func() error {
			now, err := d.engine.read()
			if err == nil && endpointOf(now.Peers[0]).Addr().String() != a.IP() {
				t.Errorf("%s of the next process dials %s, want %s", d.name(), now.Peers[0].Endpoint, a.IP())
			}
			return err
		})
	}
}

// A node with many peers reads its counters rarely, and opens its tunnels on demand. Old counters
// would thus make a peer that only ignores pings look like a closed port.
func TestSilenceAsksForNewCounters(t *testing.T) {
	peers := map[string]*peer{}
	for i := range keptPeers + 1 {
		peers[fmt.Sprint(i)] = &peer{}
	}
	for age, want := range map[time.Duration]bool{0: false, lostTime: true} {
		all := &Tunnels{peers: peers, settled: true, looked: time.Now().Add(-age)}
		if all.Silence("0"); all.settled == want {
			t.Errorf("Silence() with counters of age %v asks for new ones: %t, want %t", age, !want, want)
		}
	}
}

// The status must name the same cause as a network check, and not always blame a firewall.
func TestSilenceNamesTheCause(t *testing.T) {
	all := &Tunnels{peers: map[string]*peer{"keyless": {}}}
	for id, want := range map[string]string{"stranger": "no-peer", "keyless": "no-key"} {
		if got := all.Silence(id); got.Class != want || got.PeerId != id {
			t.Errorf("Silence(%s) = %v, want the class %s", id, got, want)
		}
	}
}
