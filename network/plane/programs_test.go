package plane

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"warden/api"
	"warden/network"
	"warden/network/ready"
	"warden/test/wire"
)

const (
	tcp = api.Protocol_PROTOCOL_TCP
	udp = api.Protocol_PROTOCOL_UDP
)

// TestProgramsAreRemembered checks how long a port is kept, also by the process after a reboot.
func TestProgramsAreRemembered(t *testing.T) {
	file, now := filepath.Join(t.TempDir(), portsFile), time.Now()
	ssh, once := place{port{tcp, 22}, netip.IPv4Unspecified()}, place{port{udp, 69}, netip.IPv4Unspecified()}
	var before, p programs
	if err := before.load(file, now); err != nil {
		t.Fatal(err)
	}
	before.reserve(map[port]bool{{tcp, 2377}: true})
	before.note([]ready.Listener{listener(ssh, 0), listener(once, 0)}, func(at place) bool { return at == ssh }, now)
	before.save()

	boot := now.Add(24 * time.Hour)
	if err := p.load(file, boot); err != nil || !p.daemon[port{tcp, 2377}] {
		t.Fatalf("load() = %v, with the daemon's ports %v; want 2377", err, p.daemon)
	}
	always := func(place) bool { return true }
	if p.note(nil, always, boot.Add(absenceTime)); p.had[ssh] == nil || p.had[once] == nil {
		t.Errorf("soon after the boot, the node keeps %v, want both ports", p.had)
	}
	if p.note(nil, always, boot.Add(absenceTime+time.Second)); p.had[ssh] == nil || p.had[once] != nil {
		t.Errorf("later, the node keeps %v, want only the port that a service wanted while its program listened", p.had)
	}

	p.file, p.isDirty = filepath.Join(file, "no folder"), true
	if p.save(); len(p.notes()) != 1 || !p.isDirty {
		t.Errorf("after a failed write, notes() = %v, want one note and another try", p.notes())
	}
}

func listener(at place, uid uint32) ready.Listener {
	return ready.Listener{Protocol: at.protocol, At: netip.AddrPortFrom(at.address, uint16(at.number)), UID: uid}
}

// TestOnlyServersOfTheSystemKeepAPortForGood lets programs listen once on published ports.
func TestOnlyServersOfTheSystemKeepAPortForGood(t *testing.T) {
	now, always := time.Now(), func(place) bool { return true }
	for _, c := range []struct {
		at   port
		uid  uint32
		kept bool
	}{
		{port{tcp, 5432}, 105, true},
		{port{tcp, 443}, 1000, true},
		{port{udp, 1194}, 0, true},
		{port{tcp, 8080}, 1000, false},
		{port{udp, 40000}, 0, false},
	} {
		var p programs
		at := place{c.at, netip.IPv4Unspecified()}
		p.note([]ready.Listener{listener(at, c.uid)}, always, now)
		gone := now.Add(time.Hour) // A slow census does not shorten absenceTime.
		p.note(nil, always, gone)
		if p.note(nil, always, gone.Add(absenceTime)); p.had[at] == nil {
			t.Errorf("port %s of uid %d is not kept during a restart", c.at, c.uid)
		}
		if p.note(nil, always, gone.Add(absenceTime+time.Second)); (p.had[at] != nil) != c.kept {
			t.Errorf("port %s of uid %d is kept for good: %t, want %t", c.at, c.uid, !c.kept, c.kept)
		}
	}
}

// TestUserCannotFillTheMemoryOfPrograms opens a published port at many addresses, as IP_FREEBIND
// lets every user do.
func TestUserCannotFillTheMemoryOfPrograms(t *testing.T) {
	var all []ready.Listener
	for at := netip.MustParseAddr("198.18.0.0"); len(all) < programsMax; at = at.Next() {
		all = append(all, listener(place{port{tcp, 8080}, at}, 1000))
	}
	ssh := place{port{tcp, 22}, netip.IPv4Unspecified()}
	var p programs
	p.note(append(all, listener(ssh, 0)), func(at place) bool { return at.number == 8080 }, time.Now())
	if len(p.had) != usersMax+1 || p.had[ssh] == nil {
		t.Errorf("the node remembers %d listeners, and sshd: %t; want %d with sshd", len(p.had), p.had[ssh] != nil, usersMax+1)
	}
}

// TestI17WhoGetsAPort publishes a port that a program has opened, and then ends the program.
func TestI17WhoGetsAPort(t *testing.T) {
	wire.NeedRoot(t)
	const (
		service = api.PortHolder_PORT_HOLDER_UNSPECIFIED
		warden  = api.PortHolder_PORT_HOLDER_WARDEN
		program = api.PortHolder_PORT_HOLDER_PROGRAM
		absent  = api.PortHolder_PORT_HOLDER_ABSENT_PROGRAM
	)
	replace(t, &censusWait, time.Minute)
	other := otherAddress(t)
	for _, c := range []struct {
		network, address string
		at               port
		running, ended   api.PortHolder
		beside           int
	}{
		{"tcp", "", port{tcp, 22}, program, absent, 0},
		{"tcp4", "127.0.0.1", port{tcp, 5432}, program, absent, 0},
		{"udp", "", port{udp, 53}, program, absent, 0},
		{"udp4", "", port{udp, 40000}, program, service, 0}, // a client
		{"udp4", "", port{udp, 12000}, program, service, 0}, // a resolver's query
		{"udp4", "127.0.0.53", port{udp, 54}, service, service, 0},
		// an address that managers do not know
		{"tcp4", other, port{tcp, 55}, service, service, 1},
		{"tcp6", "", port{tcp, 56}, service, service, 0},
		{"tcp", "", port{tcp, 2376}, warden, warden, 0},
		{"udp", "", port{udp, 51821}, warden, warden, 0},
	} {
		for _, mode := range []api.PublishMode{api.PublishMode_PUBLISH_INGRESS, api.PublishMode_PUBLISH_HOST} {
			var s network.State
			published := []*api.PortConfig{{Protocol: c.at.protocol, Target: 80, Published: c.at.number, Mode: mode}}
			scope := &api.NetworkScope{Id: network.PortsScope(address.Zone), PutServices: []*api.ServiceEndpoint{{ServiceId: web, Ports: published}}}
			if _, err := s.Take(&api.NetworkSet{Index: 1, Settings: address, Scopes: []*api.NetworkScope{scope}}); err != nil {
				t.Fatal(err)
			}
			p := ports{held: map[port][]int{}}
			p.programs.reserve(map[port]bool{{tcp, 2376}: true})
			check := func(when string, want api.PortHolder) {
				p.hold(&s, map[string]bool{web: true})
				refused := p.refusal(published) != nil
				wantRefused := want != service && mode == api.PublishMode_PUBLISH_HOST
				if got := p.taken[c.at].holder; got != want || len(p.beside) != c.beside || refused != wantRefused {
					t.Errorf("%s %q %s, %s, %s: holder = %s, single addresses %v, task refused: %t; want %s and %d",
						c.network, c.address, c.at, mode, when, got, p.beside, refused, want, c.beside)
				}
			}
			if err := func() (err error) {
				defer p.close()
				var socket interface{ Close() error }
				if at := net.JoinHostPort(c.address, fmt.Sprint(c.at.number)); c.at.protocol == tcp {
					socket, err = net.Listen(c.network, at)
				} else {
					socket, err = net.ListenPacket(c.network, at)
				}
				if err != nil && c.network == "tcp6" { // this kernel has no IPv6
					return nil
				} else if err != nil {
					return err
				}
				check("running", c.running)
				socket.Close()
				p.census.next = time.Time{}
				p.watch()
				check("ended", c.ended)
				return nil
			}(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
