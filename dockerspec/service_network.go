package dockerspec

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// networks leaves the task's network nil if the spec names none, so that servicespec.Complete
// chooses the mode.
func (p *serviceParser) networks(all []swarm.NetworkAttachmentConfig) {
	const path = inTask + "Networks"
	if len(all) == 0 || !p.fits(path, len(all), warden.TaskNetworksMax) {
		return
	}
	net := &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
	p.task.Network = net
	for i, n := range all {
		at := indexed(path, i)
		if len(n.DriverOpts) > 0 {
			p.refuse(at+".DriverOpts", "a task's connection to a network has no options", "leave them out; set kernel parameters of the task's network with sysctls")
		}
		alone := func(mode api.NetworkMode) {
			if net.Mode = mode; len(all) > 1 {
				p.refuse(at+".Target", "the network "+mode.Word()+" cannot be combined with other networks", "leave out this network, or the others")
			}
		}
		switch n.Target {
		case "":
			p.refuse(at+".Target", "the network has no name", "give its name or ID")
		case "ingress":
			p.refuse(at+".Target", "there is no network ingress", "leave it out: published ports need no network")
		case "host", HostNetworkID:
			alone(api.NetworkMode_NETWORK_MODE_HOST)
		case "none":
			alone(api.NetworkMode_NETWORK_MODE_NONE)
		case "bridge": // Every task with a network of its own reaches the outside world.
		default:
			p.attach(at, n)
			continue
		}
		if len(n.Aliases) > 0 {
			p.warn(at+".Aliases", "tasks cannot find each other by name in this network, so the aliases have no effect", "leave them out")
		}
	}
}

// attach adds a network of the cluster to the task.
func (p *serviceParser) attach(at string, n swarm.NetworkAttachmentConfig) {
	a := &api.NetworkAttachment{NetworkName: n.Target} // Managers accept an ID here, too.
	for _, had := range p.current.GetNetwork().GetNetworks() {
		if n.Target == had.GetNetworkId() || n.Target == had.GetNetworkName() {
			a.NetworkId, a.NetworkName = had.GetNetworkId(), had.GetNetworkName()
		}
	}
	net := p.task.Network
	if slices.ContainsFunc(net.Networks, func(o *api.NetworkAttachment) bool { return o.NetworkName == a.NetworkName }) {
		p.refuse(at+".Target", "the network "+quote(a.NetworkName)+" is named twice", "name it once, with all its aliases")
	}
	net.Networks = append(net.Networks, a)
	if !p.fits(at+".Aliases", len(n.Aliases), listMax) {
		return
	}
	a.Aliases = canonicalAliases(n.Aliases)
	aliasesSpelling(a.Aliases).respell(p, n.Aliases)
	p.check(at+".Aliases", &api.TaskSpec{Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{a}}})
}

// canonicalAliases keeps the first spelling of each alias. A stack adds the name of the service to
// the aliases, even if it is among them.
func canonicalAliases(aliases []string) (all []string) {
	seen := map[string]bool{}
	for _, alias := range aliases {
		if lower := strings.ToLower(alias); !seen[lower] {
			seen[lower], all = true, append(all, alias)
		}
	}
	return all
}

// networkMode returns the mode that the checks assume. If the spec names no network, that is the
// mode which allows the most.
func (p *serviceParser) networkMode() api.NetworkMode {
	if p.task.Network == nil {
		return api.NetworkMode_NETWORK_MODE_OWN
	}
	return p.task.Network.Mode
}

func (f serviceFormat) networks(t *api.TaskSpec) (all []swarm.NetworkAttachmentConfig) {
	if t.SharesHostNetwork() {
		return []swarm.NetworkAttachmentConfig{{Target: HostNetworkID}}
	}
	for _, a := range t.GetNetwork().GetNetworks() {
		// The ID is missing until a manager has seen the spec.
		target := cmp.Or(a.GetNetworkId(), a.GetNetworkName())
		all = append(all, swarm.NetworkAttachmentConfig{Target: target, Aliases: aliasesSpelling(a.GetAliases()).spell(f, a.GetAliases())})
	}
	return all
}

// portNameMax bounds the name of a port, in bytes.
const portNameMax = 63

func (p *serviceParser) endpoint(e *swarm.EndpointSpec) {
	if e == nil {
		return
	}
	s, before := p.spec, p.refusals
	if choose(p, "EndpointSpec.Mode", e.Mode, api.EndpointMode_ENDPOINT_MODE_VIP, api.EndpointMode_ENDPOINT_MODE_DNSRR) == api.EndpointMode_ENDPOINT_MODE_DNSRR {
		s.EndpointMode = api.EndpointMode_ENDPOINT_MODE_DNSRR
	}
	if !p.fits(portsPath, len(e.Ports), warden.PortsMax) {
		return
	}
	check := func(path string, ports ...*api.PortConfig) {
		part := (&api.ServiceSpec{EndpointMode: s.EndpointMode, Ports: ports, Task: &api.TaskSpec{Network: &api.TaskNetwork{Mode: p.networkMode()}}}).Endpoint()
		part.ApplyVersion = warden.ApplyVersion
		p.report(path, taskspec.CheckEndpoint(part))
	}
	for i, d := range e.Ports {
		at := indexed(portsPath, i)
		port := &api.PortConfig{Target: d.TargetPort, Published: d.PublishedPort,
			Protocol: choose(p, at+".Protocol", d.Protocol, api.Protocol_PROTOCOL_TCP, api.Protocol_PROTOCOL_UDP),
			Mode:     choose(p, at+".PublishMode", d.PublishMode, api.PublishMode_PUBLISH_INGRESS, api.PublishMode_PUBLISH_HOST)}
		s.Ports = append(s.Ports, port)
		check(at, port)
		if d.Name != "" && p.report(at+".Name", warden.CheckText("the name", d.Name, portNameMax)) {
			p.store(storedPortName(port.Published, port.Target, port.Protocol.Word()), d.Name)
		}
	}
	if p.refusals == before && len(s.Ports) > 1 {
		check(portsPath, s.Ports...)
	}
}

// endpoint never returns nil, because the docker command always sends the object and templates rely
// on that.
func (f serviceFormat) endpoint(s *api.ServiceSpec) *swarm.EndpointSpec {
	e := &swarm.EndpointSpec{Mode: swarm.ResolutionMode(s.GetEndpointMode().Word())}
	for _, p := range s.GetPorts() {
		port := publishedPort(p)
		if len(f.stored) > 0 {
			port.Name = f.stored[storedPortName(port.PublishedPort, port.TargetPort, string(port.Protocol))]
		}
		e.Ports = append(e.Ports, port)
	}
	return e
}
