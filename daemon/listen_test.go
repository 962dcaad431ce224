package daemon

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/test/testcluster"
)

func TestListenAddress(t *testing.T) {
	h := advertise.Host{Port: "2377", Interfaces: []advertise.Interface{{Name: "eth0", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}}
	for asked, want := range map[string]string{
		"0.0.0.0:2377": "0.0.0.0:2377", ":4000": "0.0.0.0:4000", "[::]": "[::]:2377", "192.0.2.1": "192.0.2.1:2377", "eth0": "192.0.2.1:2377", "eth0:4000": "192.0.2.1:4000",
		"192.0.2.2": "", "eth1": "", "eth0:0": "", "eth0:http": "",
	} {
		if got, err := listenAddress(h, asked); got != want || (want == "") != (warden.CodeOf(err) == warden.CodeInvalid) {
			t.Errorf("listenAddress(%q) = %q, %v, want %q", asked, got, err, want)
		}
	}
}

// TestReplacedListenAddressStaysAway covers a worker, which unlike a manager does not store its
// address again while it runs.
func TestReplacedListenAddressStaysAway(t *testing.T) {
	const flag, other, chosen = "0.0.0.0:2377", "127.0.0.1:2377", "127.0.0.2:4000"
	dir := t.TempDir()
	with := func(flag string) addresses {
		return addresses{listenFlag: flag, chosen: new(atomic.Pointer[string]), logger: slog.New(slog.DiscardHandler)}
	}
	joined := with(flag)
	if err := errors.Join(joined.choose(chosen), joined.keep(dir)); err != nil {
		t.Fatal(err)
	}
	for i, c := range []struct{ flag, want string }{{flag, chosen}, {other, other}, {flag, flag}} {
		a := with(c.flag)
		if a.restore(dir); a.listen() != c.want {
			t.Errorf("restart %d with --listen %s: listen() = %s, want %s", i+1, c.flag, a.listen(), c.want)
		}
	}
}

// TestChosenListenAddress checks that the address from an init holds across restarts, until the
// daemon's flag changes.
func TestChosenListenAddress(t *testing.T) {
	p, chosen := newPlace(t), testcluster.Address(2377)
	listensAt := func(want string) {
		t.Helper()
		await(t, "the manager advertises "+want, func() bool {
			n, _ := p.node(p.info().NodeId)
			return n.GetAddress() == want
		})
		must[net.Conn](t)(net.Dial("tcp", want)).Close()
	}
	restart := func(flag string) {
		t.Helper()
		if err := p.stop(); err != nil {
			t.Fatal(err)
		}
		p.cfg.Listen = flag
		p.start()
	}
	p.start()
	if _, err := p.local.Init(t.Context(), &api.InitRequest{Listen: chosen, Advertise: "0.0.0.0"}); code(err) != warden.CodeInvalid || p.info().Address != p.cfg.Listen {
		t.Errorf("Init(a bad address) = %v and leaves the address %s, want [invalid] and %s", err, p.info().Address, p.cfg.Listen)
	}
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Listen: chosen}))
	listensAt(chosen)
	restart(p.cfg.Listen)
	listensAt(chosen)
	restart(testcluster.Address(2377))
	listensAt(p.cfg.Listen)
}

// Systemd starts most daemons, so the hint must say where their flags are set.
func TestTakenPortNamesTheSetting(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	err = addresses{listenFlag: taken.Addr().String(), chosen: new(atomic.Pointer[string])}.portFree()
	if got, want := warden.HintOf(err), "WARDEN_LISTEN in /etc/warden/environment"; !strings.Contains(got, want) {
		t.Errorf("portFree() = %v with the hint %q, want %q in it", err, got, want)
	}
}
