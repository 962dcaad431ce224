package state

import (
	"warden"
	"warden/api"
	"warden/internal/state/portchoice"
)

// A portChooser chooses the published ports that the spec of one service leaves open.
type portChooser struct {
	x         *tx
	old, next *api.Service
	own       map[string]bool // the ports that next has so far, by portKey
	probes    portchoice.Probes
	lastOwned uint32 // the last of the zone's own ports that was tried
}

// choose gives the entry a published port. It tries the entry's earlier port first. An entry with a
// range then gets a port of that range, or an error. Any other entry gets one of the zone's ports,
// or else one of the cluster's.
func (c *portChooser) choose(p *api.PortConfig) error {
	c.keepEarlier(p)
	if err := c.takeFromRange(p); err != nil {
		return err
	}
	p.ChooseFrom, p.ChooseTo = 0, 0
	c.takeFromZone(p)
	c.takeFromCluster(p)
	if p.GetPublished() == 0 {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "none of the ports %d to %d is free", warden.ChosenPortMin, warden.ChosenPortMax),
			"choose a port with published=")
	}
	c.own[portKey(p.GetProtocol(), p.GetPublished())] = true
	return nil
}

// keepEarlier gives the entry the port that it had before the change, if that port is still free.
func (c *portChooser) keepEarlier(p *api.PortConfig) {
	for _, had := range c.old.GetPorts() {
		if portchoice.MayKeep(p, had) && c.isFree(p, had.GetPublished()) {
			p.Published = had.GetPublished()
			return
		}
	}
}

// takeFromRange gives the entry the first free port of its range, if it has a range and no port
// yet. It fails if none is free, or after too many tries.
func (c *portChooser) takeFromRange(p *api.PortConfig) error {
	if p.GetChooseTo() == 0 {
		return nil
	}
	for port := p.GetChooseFrom(); p.GetPublished() == 0; port++ {
		if err := c.probes.Next(p, port); err != nil {
			return err
		}
		isPassPort := port == warden.PassPort && p.GetProtocol() == api.Protocol_PROTOCOL_UDP
		if !isPassPort {
			c.takeIfFree(p, port)
		}
	}
	return nil
}

func (c *portChooser) takeFromZone(p *api.PortConfig) {
	if c.x.version() < warden.OwnedVersion {
		return
	}
	zone := c.x.zoneNamed(c.next.GetSpec().GetTask().GetZone())
	for port := range zone.GetOwned().Choices(c.lastOwned) {
		if p.GetPublished() != 0 {
			return
		}
		c.lastOwned = port
		c.takeIfFree(p, port)
	}
}

// takeFromCluster tries each of the cluster's ports at most once. It begins after the last port
// that any service has tried.
func (c *portChooser) takeFromCluster(p *api.PortConfig) {
	x := c.x
	for range warden.ChosenPortMax - warden.ChosenPortMin + 1 {
		if p.GetPublished() != 0 {
			return
		}
		if x.nextPort < warden.ChosenPortMin || x.nextPort > warden.ChosenPortMax {
			x.nextPort = warden.ChosenPortMin
		}
		c.takeIfFree(p, x.nextPort)
		x.nextPort++
	}
}

func (c *portChooser) takeIfFree(p *api.PortConfig, port uint32) {
	if c.isFree(p, port) && !sharesPort(c.x, c.next, withPublished(p, port)) {
		p.Published = port
	}
}

// isFree reports whether the entry could publish the port.
func (c *portChooser) isFree(p *api.PortConfig, port uint32) bool {
	if c.own[portKey(p.GetProtocol(), port)] {
		return false
	}
	return portFree(c.x, c.old, c.next, withPublished(p, port)) == nil
}

// withPublished returns a copy of the entry that publishes the port.
func withPublished(p *api.PortConfig, port uint32) *api.PortConfig {
	p = api.Shallow(p)
	p.Published = port
	return p
}
