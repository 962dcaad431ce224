package plane

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/internal/netns"
	"warden/network"
	"warden/network/ready"
	"warden/test/wire"
)

const hostIPv6 = "2001:db8::1"

// dualHost is the ports of a node whose host has hostIPv6.
type dualHost struct {
	ports
	t *testing.T
}

func newDualHost(t *testing.T) *dualHost {
	wire.NeedRoot(t)
	replace(t, &censusWait, time.Minute)
	lo, err := netlink.LinkByName("lo")
	if err = errors.Join(err, netns.LoopbackUp()); err != nil {
		t.Fatal(err)
	}
	address, _ := netlink.ParseAddr(hostIPv6 + "/128")
	if err := wire.AddIPv6(lo, address); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = netlink.AddrDel(lo, address) })
	h := &dualHost{ports{held: map[port][]int{}}, t}
	t.Cleanup(h.close)
	return h
}

// publish lets the service web publish the ports. It returns what the node withholds from web.
func (h *dualHost) publish(allowsIPv6 bool, all ...port) (withheld string) {
	service := &api.ServiceEndpoint{ServiceId: web, Name: "web"}
	for _, at := range all {
		service.Ports = append(service.Ports, &api.PortConfig{Protocol: at.protocol, Target: 80, Published: at.number})
	}
	settings := api.Clone(address)
	settings.Ipv6Allowed = allowsIPv6
	var s network.State
	scope := &api.NetworkScope{Id: network.PortsScope(address.Zone), PutServices: []*api.ServiceEndpoint{service}}
	if _, err := s.Take(&api.NetworkSet{Index: 1, Settings: settings, Scopes: []*api.NetworkScope{scope}}); err != nil {
		h.t.Fatal(err)
	}
	h.hold(&s, nil)
	if len(h.taken) > 0 {
		return "the port"
	}
	_, places := h.list()
	for _, at := range places {
		withheld += at.Address.String()
	}
	return withheld
}

func (h *dualHost) count() {
	if h.census != nil {
		h.census.next = time.Time{}
	}
	h.watch()
}

// openPort opens the port as a program does. family is "4", "6", or "" for both.
func openPort(at port, family, address string) (io.Closer, error) {
	address = net.JoinHostPort(address, fmt.Sprint(at.number))
	if at.protocol == tcp {
		return net.Listen("tcp"+family, address)
	}
	return net.ListenPacket("udp"+family, address)
}

func canOpen(at port, family, address string) bool {
	socket, err := openPort(at, family, address)
	if err == nil {
		socket.Close()
	}
	return err == nil
}

// TestI17AProgramKeepsItsPlaceOverIPv6 allows IPv6 while a program restarts.
func TestI17AProgramKeepsItsPlaceOverIPv6(t *testing.T) {
	for _, c := range []struct{ family, address, without, with string }{
		{"", "", "the port", "the port"},
		{"4", "0.0.0.0", "the port", "the port"},
		{"6", "::", "", "::"},
		{"6", hostIPv6, "", hostIPv6},
		{"6", "::1", "", ""},
	} {
		for _, at := range []port{{tcp, 53}, {udp, 53}} {
			t.Run(fmt.Sprint(at, c.family, c.address), func(t *testing.T) {
				h := newDualHost(t)
				program, err := openPort(at, c.family, c.address)
				if err != nil {
					t.Fatal(err)
				}
				if got := h.publish(false, at); got != c.without {
					t.Errorf("without IPv6, the node withholds %q, want %q", got, c.without)
				}
				program.Close()
				h.count()
				if got := h.publish(true, at); got != c.with {
					t.Errorf("with IPv6, the node withholds %q, want %q", got, c.with)
				}
				if c.with != "::" && c.with != "the port" && canOpen(at, "6", "::") {
					t.Error("another program can open the port at all IPv6 addresses")
				}
				if !canOpen(at, c.family, c.address) {
					t.Error("the program cannot open its port again")
				}
			})
		}
	}
}

// TestI17TheSwitchFindsANewProgram allows IPv6 before a census has seen the program.
func TestI17TheSwitchFindsANewProgram(t *testing.T) {
	h, at := newDualHost(t), port{tcp, 8080}
	h.publish(false, at)
	program, err := openPort(at, "6", "::")
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	h.census.next = time.Now().Add(time.Hour)
	if got := h.publish(true, at); got != "::" {
		t.Errorf("the node withholds %q, want ::", got)
	}
	if notes := h.notes(); len(notes) != 1 || !strings.Contains(notes[0].GetText(), "service web answers only over IPv4") {
		t.Errorf("notes() = %v", notes)
	}
}

func TestAServiceThatWasFirstKeepsItsPortOverIPv6(t *testing.T) {
	h := newDualHost(t)
	for _, at := range []port{{tcp, 8080}, {udp, 8080}} {
		h.publish(true, at)
		if canOpen(at, "6", "::") || canOpen(at, "6", hostIPv6) {
			t.Errorf("a program can open port %s of a service", at)
		}
		// A program may get around the reservation, for example if the node had no room for it.
		late := []ready.Listener{listener(place{at, netip.IPv6Unspecified()}, 0), listener(place{at, netip.MustParseAddr(hostIPv6)}, 1000)}
		h.note(&census{programs: late})
		if got := h.publish(true, at); got != "" {
			t.Errorf("a later program has taken port %s at %s", at, got)
		}
		if h.publish(false, at); !canOpen(at, "6", "::") {
			t.Errorf("port %s is still reserved after IPv6 was forbidden", at)
		}
		h.publish(true, at)
		if h.publish(true); !canOpen(at, "6", "::") {
			t.Errorf("port %s is still reserved after the service gave it up", at)
		}
	}
}

// TestAReservationIsNoProgram takes a census while the node reserves a port. The result arrives
// after the zone has forbidden IPv6.
func TestAReservationIsNoProgram(t *testing.T) {
	h, at := newDualHost(t), port{udp, 53}
	h.publish(true, at)
	slow := h.beginCensus()
	<-slow.done
	h.publish(false, at)
	h.note(slow)
	if got := h.publish(true, at); got != "" {
		t.Errorf("the node withholds %q, want nothing: its own reservation is not a program", got)
	}
}

// TestAReservationBesideAProgramIsNoProgram lets a program listen at one address. The node then
// reserves the port at ipv6.Hidden, and a census must not count that socket as a second program.
func TestAReservationBesideAProgramIsNoProgram(t *testing.T) {
	h, at := newDualHost(t), port{udp, 53}
	program, err := openPort(at, "6", hostIPv6)
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	h.publish(true, at)
	h.count()
	if got := h.publish(true, at); got != hostIPv6 {
		t.Errorf("the node withholds %q, want only %s", got, hostIPv6)
	}
}

func TestAReservedPortRefusesDatagramsOverIPv6(t *testing.T) {
	newDualHost(t).publish(true, port{udp, 8080})
	conn, err := net.Dial("udp6", net.JoinHostPort(hostIPv6, "8080"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	_, _ = conn.Write([]byte("?"))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("Read() = %v, want a refusal", err)
	}
}

func TestReservationsOverIPv6AreLimited(t *testing.T) {
	h := newDualHost(t)
	var all []port
	for i := range uint32(warden.PortsMax) {
		all = append(all, port{udp, 10000 + i})
	}
	h.publish(true, all...)
	sockets := 0
	for _, r := range h.heldIPv6 {
		sockets += len(r.sockets)
	}
	if want := min(len(all), rangeSocketsMax()/2); sockets != want || len(h.heldIPv6) != len(all) {
		t.Errorf("%d sockets reserve %d ports, want %d for %d", sockets, len(h.heldIPv6), want, len(all))
	}
}

// TestReleaseOverIPv6 reads the file of release 0.5, and takes a program's place through a reboot
// to `warden release-port`.
func TestReleaseOverIPv6(t *testing.T) {
	h, at := newDualHost(t), port{tcp, 443}
	file := filepath.Join(t.TempDir(), portsFile)
	const released = `[{"protocol":1,"port":2377},{"protocol":1,"port":22,"address":"0.0.0.0","contested":true}]`
	if err := errors.Join(os.WriteFile(file, []byte(released), 0o600), h.programs.load(file, time.Now())); err != nil {
		t.Fatal(err)
	}
	program, err := openPort(at, "6", "::")
	if err != nil {
		t.Fatal(err)
	}
	h.publish(true, at)
	h.close()

	rc := &reconciler{logger: slog.New(slog.DiscardHandler), ports: ports{held: map[port][]int{}}}
	settings := api.Clone(address)
	settings.Ipv6Allowed = true
	if _, err := rc.state.Take(&api.NetworkSet{Index: 1, Settings: settings}); err != nil {
		t.Fatal(err)
	}
	p := &rc.ports.programs
	if err := p.load(file, time.Now()); err != nil || len(p.daemon) != 1 || len(p.had) != 2 {
		t.Fatalf("load() = %v, with the daemon's ports %v and the programs %v; want one and two", err, p.daemon, p.had)
	}
	kept := place{at, netip.IPv6Unspecified()}
	if err := rc.handOver(t.Context(), map[port]bool{at: true}); warden.CodeOf(err) != warden.CodeInUse || !p.had[kept].isContested {
		t.Errorf("handOver() while the program listens = %v, want code %s and a lasting claim", err, warden.CodeInUse)
	}
	program.Close()
	if err := rc.handOver(t.Context(), map[port]bool{at: true}); err != nil || p.had[kept] != nil {
		t.Errorf("handOver() = %v, and the node keeps %v", err, p.had)
	}
}

func TestTheDaemonGetsItsPortOverIPv6(t *testing.T) {
	h, at := newDualHost(t), port{tcp, 9323}
	h.publish(true, at)
	h.programs.reserve(map[port]bool{at: true})
	if got := h.publish(true, at); got != "the port" || !canOpen(at, "6", "::") {
		t.Errorf("the node withholds %q, or the daemon cannot open its port", got)
	}
}
