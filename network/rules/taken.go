package rules

import (
	"errors"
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
	whole, single := map[key]value{}, map[key]value{}
	for _, p := range ports {
		whole[key{protocolNumber(p.GetProtocol()), p.GetPort()}] = value{}
	}
	whole6, single6 := maps.Clone(whole), wideSet{}
	for _, p := range places {
		protocol, port := protocolNumber(p.Port.GetProtocol()), p.Port.GetPort()
		switch {
		case p.Address.Is4():
			single[key{of4(p.Address), protocol, port}] = value{}
		case p.Address.IsUnspecified():
			whole6[key{protocol, port}] = value{}
		default:
			single6.add(p.Address, protocol, port)
		}
	}
	e := h.elements
	isSame := maps.Equal(e.has[setTaken], whole) && maps.Equal(e.has[setTakenAt], single) &&
		maps.Equal(e.has[v6.content(setTaken)], whole6) && maps.Equal(e.wide[setTakenAt], single6)
	e.replace(setTaken, whole)
	e.replace(setTakenAt, single)
	e.replace(v6.content(setTaken), whole6)
	e.replaceWide(setTakenAt, single6)
	switch {
	case isSame:
		return nil
	case h.isLoaded:
		return h.commit()
	case h.own.address != 0 || len(ports) == 0 || h.lacksTable():
		return nil
	}
	// The table of an earlier process or of a saved ruleset stays until a manager sends the network
	// state. If that table led the manager's own port to a task, the state would never arrive.
	var err error
	for _, v := range bothFamilies {
		t := newBatch()
		t.all(v.set(setTaken), e)
		err = errors.Join(err, ignore(h.filter.send(t), unix.ENOENT))
	}
	return err
}

// isTaken reports whether a program keeps a port at an address of the host.
func (h *Host) isTaken(address netip.Addr, port key) bool {
	return h.has(familyOf(address).content(setTaken), port) || h.hasHost(setTakenAt, address, port[0], port[1])
}
