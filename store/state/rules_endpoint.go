package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/state/portchoice"
	"warden/taskspec"
)

// This file has the rules for the virtual IPs, names and published ports of services. They apply
// from warden.NetworksVersion on.

// ruleEndpoint checks the networks and published ports of a service. It assigns the virtual IPs,
// and chooses the published ports that the spec leaves open.
func ruleEndpoint(x *tx, old, next *api.Service) error {
	spec := next.GetSpec()
	task := spec.GetTask()
	zone := x.zoneNamed(task.GetZone())
	if api.RefusesHostNetwork(x.version(), zone, spec.GetName(), task) && !keepsHostNetwork(x, old, next) {
		return api.HostNetworkRefusal(zone.GetName(), zone, spec.GetName())
	}
	endpoint := spec.Endpoint()
	endpoint.Replicas, endpoint.ApplyVersion = spec.GetReplicas(), x.version()
	if err := cmp.Or(
		taskspec.CheckEndpoint(endpoint),
		networksOpen(x, task.GetNetwork().GetNetworks(), task.GetZone()),
		namesFree(x, next),
		publishable(x, next)); err != nil {
		return err
	}
	if err := assignVirtualIPs(x, old, next); err != nil {
		return err
	}
	return assignPorts(x, old, next)
}

// keepsHostNetwork reports whether a service may stay in the host's network although its zone
// refuses that network. The service must already have that network in the same zone. From
// warden.ContainersVersion on, the change must also start no task. old is nil for a new service.
func keepsHostNetwork(x *tx, old, next *api.Service) bool {
	was := old.GetSpec().GetTask()
	if old == nil || !was.SharesHostNetwork() {
		return false
	}
	if was.GetZone() != next.GetSpec().GetTask().GetZone() {
		return false
	}
	return x.version() < warden.ContainersVersion || !starts(x, old, next)
}

// publishable refuses published ports if all networks of the service are internal, or if a port
// names a zone that does not exist.
func publishable(x *tx, next *api.Service) error {
	spec := next.GetSpec()
	in := spec.GetTask().GetNetwork().GetNetworks()
	if len(spec.GetPorts()) == 0 {
		return nil
	}
	if len(in) > 0 && !slices.ContainsFunc(in, func(a *api.NetworkAttachment) bool {
		return !x.network(a.GetNetworkId()).GetInternal()
	}) {
		return warden.Hint(invalid("a service whose networks are all internal cannot publish ports"),
			"add a network that is not internal, or leave out --publish")
	}
	for _, p := range spec.GetPorts() {
		for _, z := range p.GetZones() {
			if err := zoneExists(x, z); err != nil {
				return err
			}
		}
	}
	return nil
}

// assignVirtualIPs gives the service an address in each of its networks. The service keeps the
// addresses that it already has.
func assignVirtualIPs(x *tx, old, next *api.Service) error {
	next.VirtualIps = nil
	if next.GetSpec().GetEndpointMode() == api.EndpointMode_ENDPOINT_MODE_DNSRR {
		return nil
	}
	for _, a := range next.GetSpec().GetTask().GetNetwork().GetNetworks() {
		if i := slices.IndexFunc(old.GetVirtualIps(), func(ip *api.VirtualIP) bool { return ip.GetNetworkId() == a.GetNetworkId() }); i >= 0 {
			next.VirtualIps = append(next.VirtualIps, old.GetVirtualIps()[i])
			continue
		}
		at, err := assignAddress(x, x.networkHolder(x.network(a.GetNetworkId())))
		if err != nil {
			return warden.Wrap("giving it a virtual IP in network "+a.GetNetworkName(), err)
		}
		next.VirtualIps = append(next.VirtualIps, &api.VirtualIP{NetworkId: a.GetNetworkId(), Address: at})
	}
	return nil
}

// assignPorts copies the ports of the spec to next.Ports and chooses a published port for each
// entry that has none: from the entry's range if it has one, and otherwise first from the zone's
// own ranges. A port that the cluster chose earlier is kept if it is still free and in the entry's
// range. As in Docker, a stopped container has no ports.
func assignPorts(x *tx, old, next *api.Service) error {
	spec := next.GetSpec()
	next.Ports = nil
	if x.stopped(next) {
		// At its start, the container would count as having had these ports.
		for _, p := range spec.GetPorts() {
			if err := portOwned(x, old, next, p); err != nil {
				return err
			}
		}
		return nil
	}
	own := map[string]bool{}
	for _, p := range spec.GetPorts() {
		c := api.Clone(p)
		next.Ports = append(next.Ports, c)
		if x.version() < warden.PortRangesVersion {
			c.ChooseFrom, c.ChooseTo = 0, 0
		}
		if p.GetPublished() == 0 {
			continue
		}
		own[portKey(p.GetProtocol(), p.GetPublished())] = true
		if err := portFree(x, old, next, c); err != nil {
			return err
		}
	}
	chooser := portChooser{x: x, old: old, next: next, own: own}
	for _, p := range portchoice.Order(old.GetPorts(), next.GetPorts()) {
		if err := chooser.choose(p); err != nil {
			return err
		}
	}
	return nil
}

// portFree refuses a published port that is already in use on a node that would have to serve it.
// Two services can publish the same port if both use host mode, because the scheduler places their
// tasks on different nodes.
func portFree(x *tx, old, next *api.Service, p *api.PortConfig) error {
	if err := portOwned(x, old, next, p); err != nil {
		return err
	}
	zones := next.Answers(p)
	for s := range each[*api.Service](x.txn, api.Kind_KIND_SERVICE, byPort, portKey(p.GetProtocol(), p.GetPublished())) {
		if s.GetId() == next.GetId() {
			continue
		}
		for _, o := range s.GetPorts() {
			samePort := o.GetProtocol() == p.GetProtocol() && o.GetPublished() == p.GetPublished()
			bothInHostMode := o.GetMode() == api.PublishMode_PUBLISH_HOST && p.GetMode() == api.PublishMode_PUBLISH_HOST
			if !samePort || bothInHostMode {
				continue
			}
			for _, z := range s.Answers(o) {
				if slices.Contains(zones, z) {
					return warden.Hint(warden.Errorf(warden.CodeInUse, "", "port %d/%s is taken in zone %s: %s publishes it", p.GetPublished(), p.GetProtocol().Word(), z, x.mention(s, s.GetSpec().GetName())),
						"choose another port, or publish only the target port: then the cluster chooses a free one")
				}
			}
		}
	}
	if p.GetProtocol() == api.Protocol_PROTOCOL_UDP {
		if at := p.GetPublished(); dataPath(x).Has(at) {
			return warden.Errorf(warden.CodeInUse, "", "port %d/udp is taken: the nodes use it for the traffic between them", at)
		}
		return nil
	}
	return freeOfManagers(x, old, p, zones)
}
