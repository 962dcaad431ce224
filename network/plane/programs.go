package plane

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"time"

	"warden/api"
	"warden/internal/durable"
	"warden/network/ready"
)

const (
	// absenceTime is how long the node keeps a port for a program that has closed it, unless the
	// port is contested. The time starts again with each network process, so a program has all of
	// it after a boot.
	absenceTime = 10 * time.Minute
	// programsMax limits the remembered listeners. Those of ordinary users are not added beyond
	// usersMax, so that a user cannot crowd out the system's servers.
	programsMax = 16384
	usersMax    = 4096
)

// programs remembers where the daemon and the programs of the host listen, so that no service takes
// their ports while they restart. Tasks on the host network do not count as programs: a service
// that leaves the host network and publishes its port must get that port.
//
// The zero value is empty, and stores nothing on the disk.
type programs struct {
	file    string
	daemon  map[port]bool
	had     map[place]*program
	isDirty bool  // the file is outdated
	blind   error // why the last census failed
	unsaved error // why the file could not be written
}

// place is a port at one address of the host. 0.0.0.0 stands for all of them, and :: for all IPv6
// addresses.
type place struct {
	port
	address netip.Addr
}

func placeOf(l ready.Listener) place {
	return place{port{l.Protocol, uint32(l.At.Port())}, l.At.Addr()}
}

// program is what the node knows of the program at one place.
type program struct {
	seen      time.Time // when the program last counted as present
	isPresent bool
	// isContested is true if a service has published the port while a server of the system
	// listened. The service would take the port at the server's next outage, so only root ends the
	// claim.
	isContested bool
}

// storedPort is an entry of the file. The daemon's ports have no address.
type storedPort struct {
	Protocol  api.Protocol `json:"protocol"`
	Port      uint32       `json:"port"`
	Address   netip.Addr   `json:"address,omitzero"`
	Contested bool         `json:"contested,omitempty"`
}

// load reads the file of an earlier process, and makes later changes go to that file.
func (p *programs) load(file string, now time.Time) error {
	p.file, p.daemon, p.had = file, map[port]bool{}, map[place]*program{}
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var stored []storedPort
	if err == nil {
		err = json.Unmarshal(content, &stored)
	}
	for _, s := range stored {
		if at := (port{s.Protocol, s.Port}); s.Address.IsValid() {
			p.had[place{at, s.Address}] = &program{seen: now, isContested: s.Contested}
		} else {
			p.daemon[at] = true
		}
	}
	return err
}

// save writes the file if it is outdated. After a failure, the next call tries again.
func (p *programs) save() {
	if !p.isDirty || p.file == "" {
		return
	}
	var stored []storedPort
	for at := range p.daemon {
		stored = append(stored, storedPort{Protocol: at.protocol, Port: at.number})
	}
	for at, had := range p.had {
		stored = append(stored, storedPort{at.protocol, at.number, at.address, had.isContested})
	}
	content, err := json.Marshal(stored)
	if err == nil {
		err = durable.WriteFile(p.file, content, 0o600)
	}
	p.isDirty, p.unsaved = err != nil, err
}

// note records the places at which programs listen, and forgets the programs that have been gone
// for too long. isWanted reports whether a service waits for a place.
func (p *programs) note(present []ready.Listener, isWanted func(place) bool, now time.Time) {
	if p.had == nil {
		p.had = map[place]*program{}
	}
	for _, had := range p.had {
		if had.isPresent { // The last census may be old, so an absence begins only now.
			had.seen, had.isPresent = now, false
		}
	}
	for _, l := range present {
		at := placeOf(l)
		had, contested := p.had[at], l.IsSystem() && isWanted(at)
		if had == nil && (len(p.had) >= programsMax || len(p.had) >= usersMax && !l.IsSystem()) {
			continue
		}
		p.isDirty = p.isDirty || had == nil || contested && !had.isContested
		p.had[at] = &program{seen: now, isPresent: true, isContested: contested || had != nil && had.isContested}
	}
	p.forget(func(_ place, had *program) bool { return !had.isContested && now.Sub(had.seen) > absenceTime })
}

func (p *programs) forget(isGone func(place, *program) bool) {
	before := len(p.had)
	maps.DeleteFunc(p.had, isGone)
	p.isDirty = p.isDirty || len(p.had) != before
}

// reserve replaces the ports of the daemon. The daemon may have opened them already, so they may
// have been mistaken for those of a program.
func (p *programs) reserve(own map[port]bool) {
	p.isDirty = p.isDirty || !maps.Equal(p.daemon, own)
	p.daemon = own
	p.forget(func(at place, _ *program) bool { return own[at.port] })
}

// notes says why a program may lose its port to a service.
func (p *programs) notes() (all []*api.NetworkFinding) {
	if p.blind != nil {
		all = append(all, &api.NetworkFinding{Class: "port", Hint: "use a kernel with the modules tcp_diag and udp_diag",
			Text: "a published port can take the port of a program while that program restarts: " + p.blind.Error()})
	}
	if p.unsaved != nil {
		all = append(all, &api.NetworkFinding{Class: "port", Hint: "free some space on the disk of the state directory",
			Text: "a published port can take the port of a program after a reboot: " + p.unsaved.Error()})
	}
	return all
}
