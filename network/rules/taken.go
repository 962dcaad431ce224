package rules

import (
	"maps"
	"net/netip"

	"golang.org/x/sys/unix"

	"warden/api"
)

// Place is a port at one address of the host. The address :: stands for all its IPv6 addresses.
type Place struct {
	Address netip.Addr
	Port    *api.HostPort
}

// Taken is like Withhold without single addresses.
func (h *Host) Taken(ports []*api.HostPort) error { return h.Withhold(ports, nil) }

// Withhold sets the ports that the daemon and other programs on this host use: on all addresses,
// and on single ones. These programs keep receiving their traffic, even if a service publishes the
// same port.
func (h *Host) Withhold(ports []*api.HostPort, places []Place) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	want := map[int]map[key]value{setTaken: {}, setTakenAt: {}}
	for _, p := range ports {
		want[setTaken][key{protocolNumber(p.GetProtocol()), p.GetPort()}] = value{}
	}
	for _, p := range places {
		want[setTakenAt][key{of4(p.Address), protocolNumber(p.Port.GetProtocol()), p.Port.GetPort()}] = value{}
	}
	changed := false
	for set, keys := range want {
		if maps.Equal(h.elements.has[set], keys) {
			continue
		}
		changed = true
		h.setPorts(set, nil)
		for k := range keys {
			h.elements.put(set, k, value{})
		}
	}
	switch {
	case !changed:
		return nil
	case h.isLoaded:
		return h.commit()
	case h.own.address != 0 || len(ports) == 0 || h.lacksTable():
		return nil
	}
	// The table of an earlier process or of a saved ruleset stays until a manager sends the network
	// state. If that table led the manager's own port to a task, the state would never arrive.
	t := newBatch()
	t.all(&sets[setTaken], h.elements.has[setTaken])
	return ignore(h.filter.send(t), unix.ENOENT)
}

// isTaken reports whether a program keeps a port at an address of the host.
func (h *Host) isTaken(address uint32, port key) bool {
	return h.has(setTaken, port) || h.has(setTakenAt, key{address, port[0], port[1]})
}
