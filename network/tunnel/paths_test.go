package tunnel

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"warden/api"
	"warden/test/testcluster"
)

func TestWhichPathsAreWorthAProbe(t *testing.T) {
	d := &device{contacts: map[wgtypes.Key]*contact{}}
	all := &Tunnels{mtu: mtuMax, devices: []*device{d}, peers: map[string]*peer{}}
	add := func(counters wgtypes.Peer) {
		n := len(all.peers)
		key := wgtypes.Key{1, byte(n), byte(n >> 8)}
		all.peers[fmt.Sprint(n)] = &peer{NetworkPeer: &api.NetworkPeer{Keys: []*api.TunnelKey{{PublicKey: key[:]}}}, way: d}
		d.contact(key).update(counters, time.Now())
	}
	has := func(when string, want int) {
		t.Helper()
		if got := all.Paths(); len(got) != want {
			t.Errorf("Paths() %s = %v, want %d paths", when, got, want)
		}
	}
	add(wgtypes.Peer{})
	add(wgtypes.Peer{LastHandshakeTime: time.Now()})
	add(wgtypes.Peer{LastHandshakeTime: time.Now(), TransmitBytes: busyBytes})
	if got := all.Paths()["2"].SentMiB; got != busyBytes>>20 {
		t.Errorf("SentMiB = %d after %d bytes", got, busyBytes)
	}
	has("with two sessions", 2)
	for range keptPeers {
		add(wgtypes.Peer{})
	}
	has("with one busy peer among many", 1)
	all.mtu = UsualMTU
	has("on an ordinary link", 0)
}

func TestARouterThatWouldFragmentLimitsAPath(t *testing.T) {
	t.Parallel()
	hosts := newHosts(t, 2)
	a, router := hosts[0], hosts[1]
	a.SetMTU(t, 9000, 9000)
	router.SetMTU(t, 9000, 9000)
	router.run(strings.Fields("ip link add far mtu 4000 up type veth")...)
	router.run(strings.Fields("ip link set veth0 up")...)
	for prefix, family := range map[string]struct{ name, via string }{
		"10.98.0.1/32": {"ipv4", router.IP()}, "fd00:98::1/128": {"ipv6", router.IPv6()},
	} {
		router.in(func() error { return os.WriteFile("/proc/sys/net/"+family.name+"/conf/all/forwarding", []byte("1"), 0) })
		router.run("ip", "route", "add", prefix, "dev", "far")
		a.run("ip", "route", "add", prefix, "via", family.via)
		p := Path{Endpoint: netip.AddrPortFrom(netip.MustParsePrefix(prefix).Addr(), 9), MTU: mtuMax}
		testcluster.Await(t, time.Minute, func() (err error) {
			a.in(func() error {
				if got, want := p.Unfragmented(func() {}), 3912; got != want {
					err = fmt.Errorf("Unfragmented(%s) = %d, want %d", prefix, got, want)
				}
				return nil
			})
			return err
		})
	}
}

func TestALargeDeviceDoesNotPadUsualPackets(t *testing.T) {
	p := &packets{events: make(chan tun.Event, 1)}
	p.setMTU(mtuMax)
	if got, _ := p.MTU(); got != UsualMTU {
		t.Errorf("MTU() = %d, want %d", got, UsualMTU)
	}
}
