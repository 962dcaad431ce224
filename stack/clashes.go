package stack

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/state/netrule"
	"warden/internal/state/portchoice"
	"warden/stack/compose"
)

// The store compares each new object with the stored ones. This file makes the same comparisons
// among the objects of one stack, for Check. The tests compare its verdicts with the store's.

// checkClashes refuses objects of the stack that no cluster accepts together.
func (p *planner) checkClashes() {
	p.checkSpellings()
	p.checkSubnets()
	p.checkAliases()
	p.checkPublishers()
	p.checkPorts()
	p.checkRanges()
	p.checkZones()
}

// checkSpellings refuses two objects of a kind whose names differ only in case.
func (p *planner) checkSpellings() {
	first := map[key]string{}
	claim := func(at *compose.Origin, c *Change) {
		k := key{c.Kind, strings.ToLower(c.Name)}
		if other, taken := first[k]; taken {
			p.report(at, "Name", warden.CodeExists, fmt.Sprintf("the stack has %s %s, and two names must differ in more than case", c.Noun(), other),
				"choose another name")
		} else {
			first[k] = c.Name
		}
	}
	for _, n := range p.networks {
		claim(n.origin, &n.Change)
	}
	for _, f := range p.files {
		claim(f.origin, &f.Change)
	}
	for _, s := range p.services {
		claim(&s.declared.Origin, &s.Change)
	}
}

// checkSubnets refuses a network whose subnet overlaps that of an earlier network, or is too small
// for the virtual IPs of its services.
func (p *planner) checkSubnets() {
	subnets := make([]netip.Prefix, len(p.networks)) // The zero value overlaps nothing.
	virtualIPs := map[key]int{}
	for _, s := range p.services {
		for _, k := range networksOf(s.spec.Task) {
			if s.spec.EndpointMode != api.EndpointMode_ENDPOINT_MODE_DNSRR {
				virtualIPs[k]++
			}
		}
	}
	for i, n := range p.networks {
		subnet, err := netrule.Subnet(n.request.Subnet)
		if err != nil {
			continue
		}
		if other := slices.IndexFunc(subnets, subnet.Overlaps); other >= 0 {
			p.report(n.origin, "IPAM", warden.CodeInUse,
				fmt.Sprintf("the subnet %s overlaps %s of network %s", subnet, subnets[other], p.networks[other].Name),
				"choose another, or leave out the subnet")
		} else {
			subnets[i] = subnet
		}
		has := netrule.Usable(binary.BigEndian.Uint32(subnet.Addr().AsSlice()), 1<<(32-subnet.Bits()))
		if needs := virtualIPs[key{n.Kind, n.Name}]; needs > has {
			p.report(n.origin, "IPAM", warden.CodeTooLarge, fmt.Sprintf("the subnet %s has %d addresses for %d services", subnet, has, needs),
				"choose a larger one, or leave out the subnet")
		}
	}
}

// checkAliases refuses an alias that is the name of another service in the same network. Services
// may share an alias, but must spell it alike.
func (p *planner) checkAliases() {
	type claim struct {
		service, name string
		alias         bool
	}
	claims := map[[2]string][]claim{} // by network, and by name in lower case
	for _, s := range p.services {
		for _, n := range s.spec.Task.GetNetwork().GetNetworks() {
			for i, name := range append([]string{s.Name}, n.Aliases...) {
				c, at := claim{s.Name, name, i > 0}, [2]string{n.NetworkName, strings.ToLower(name)}
				clashes := func(o claim) bool {
					return o.service != c.service && (o.alias != c.alias || o.alias && o.name != c.name)
				}
				if other := slices.IndexFunc(claims[at], clashes); other >= 0 {
					o := claims[at][other]
					p.report(&s.declared.Origin, "TaskTemplate.Networks", warden.CodeExists,
						fmt.Sprintf("the name %s is taken in network %s: service %s answers to %s", name, n.NetworkName, o.service, o.name),
						"choose another alias; services can share an alias if they spell it alike, but not the name of a service")
				}
				claims[at] = append(claims[at], c)
			}
		}
	}
}

// checkPublishers refuses the ports of a service whose networks are all internal.
func (p *planner) checkPublishers() {
	internal := map[key]bool{}
	for _, n := range p.networks {
		internal[key{n.Kind, n.Name}] = n.request.Internal
	}
	leadsOut := func(n *api.NetworkAttachment) bool { return !internal[networkKey(n)] }
	for _, s := range p.services {
		if in := s.spec.Task.GetNetwork().GetNetworks(); len(s.spec.Ports) > 0 && len(in) > 0 && !slices.ContainsFunc(in, leadsOut) {
			p.report(&s.declared.Origin, "EndpointSpec.Ports", warden.CodeInvalid, "a service whose networks are all internal cannot publish ports",
				"add a network that is not internal, or leave out the ports")
		}
	}
}

// checkRanges chooses ports from ranges as a first deploy does, service by service. It refuses a
// range that has no port left, and a fixed port that an earlier service has got from its range.
func (p *planner) checkRanges() {
	type number struct {
		protocol api.Protocol
		port     uint32
	}
	type use struct {
		by     *serviceChange
		config *api.PortConfig
	}
	uses := map[number][]use{}
	zones := func(u use) []string { return (&api.Service{Spec: u.by.spec}).Answers(u.config) }
	// rival returns the index of a use of the port that excludes u, or -1.
	rival := func(n number, u use) int {
		return slices.IndexFunc(uses[n], func(o use) bool {
			if u.config.Mode == api.PublishMode_PUBLISH_HOST && u.config.ChooseTo != 0 || o.by == u.by {
				return true
			}
			return (u.config.Mode != api.PublishMode_PUBLISH_HOST || o.config.Mode != u.config.Mode) &&
				slices.ContainsFunc(zones(o), func(z string) bool { return slices.Contains(zones(u), z) })
		})
	}
	for _, s := range p.services {
		for _, c := range s.spec.Ports {
			if c.Published == 0 {
				continue
			}
			n, u := number{c.Protocol, c.Published}, use{s, c}
			// checkPorts compares the fixed ports with each other.
			if i := rival(n, u); i >= 0 && uses[n][i].config.ChooseTo != 0 {
				p.report(&s.declared.Origin, "EndpointSpec.Ports", warden.CodeInUse,
					fmt.Sprintf("in a first deploy, port %s is taken: service %s gets it from its range", portName(c), uses[n][i].by.Name),
					"choose a port outside that range")
			}
			uses[n] = append(uses[n], u)
		}
		var probes portchoice.Probes
		for _, c := range portchoice.Order(nil, s.spec.Ports) {
			for n, u := (number{c.Protocol, c.ChooseFrom}), (use{s, c}); c.ChooseTo != 0; n.port++ {
				if err := probes.Next(c, n.port); err != nil {
					p.refuseIf(&s.declared.Origin, "EndpointSpec.Ports", warden.Wrap("choosing the ports of a first deploy", err))
					return
				}
				if n != (number{api.Protocol_PROTOCOL_UDP, warden.PassPort}) && rival(n, u) < 0 {
					uses[n] = append(uses[n], u)
					break
				}
			}
		}
	}
}

// checkZones refuses a service that uses an object of the stack which is closed to its zone, and a
// job whose secrets are open to other zones. It skips what --zone could change: the zone of a
// service that names none, and the zones that an object gets from such a service.
func (p *planner) checkZones() {
	own := map[key]*Change{}
	for _, c := range p.Changes() {
		own[key{c.Kind, c.Name}] = c
	}
	namesNone := func(s *serviceChange) bool { return s.declared.Spec.Labels[dockerspec.ZoneLabel] == "" }
	allNamed := !slices.ContainsFunc(p.services, namesNone)
	for _, s := range p.services {
		if namesNone(s) {
			continue
		}
		at, t := &s.declared.Origin, s.spec.Task
		uses := networksOf(t)
		for k := range references(t) {
			uses = append(uses, k)
		}
		for _, k := range uses {
			if c := own[k]; c != nil && !slices.Contains(c.Zones, t.Zone) {
				p.report(at, "", warden.CodeWrongZone, fmt.Sprintf("%s %s is not open to zone %s", c.Noun(), c.Name, t.Zone),
					"give the service another zone, or open the "+c.Noun()+" to every service of zone "+t.Zone+" with x-warden.zones")
			}
		}
		for _, f := range p.files {
			if f.byJob && (f.namesZones || allNamed) && slices.Contains(t.Makes.Names(), f.Name) {
				p.refuseIf(at, compose.MakesField, (&api.Secret{Name: f.Name, Zones: f.Zones}).MayBeMade(t.Zone, false))
			}
		}
	}
}
