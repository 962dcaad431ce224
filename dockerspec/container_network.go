package dockerspec

import (
	"cmp"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
)

// exposedBytesMax bounds the stored list of the ports that are exposed and not published.
const exposedBytesMax = 4 << 10

// connections reads the networks and the settings for names.
func (p *containerParser) connections(networking *network.NetworkingConfig) {
	h := p.host
	if len(h.DNS)+len(h.DNSSearch)+len(h.DNSOptions) > 0 {
		p.program.DNSConfig = &swarm.DNSConfig{Nameservers: h.DNS, Search: h.DNSSearch, Options: h.DNSOptions}
	}
	for _, entry := range h.ExtraHosts {
		name, address, _ := strings.Cut(entry, ":")
		p.program.Hosts = append(p.program.Hosts, address+" "+name)
	}
	first := string(h.NetworkMode)
	switch {
	case h.NetworkMode.IsContainer():
		p.refuse("--network", "a container cannot use the network of another container", useNetwork)
		return
	case p.config.NetworkDisabled:
		first = network.NetworkNone
	}
	endpoints := cmp.Or(networking, &network.NetworkingConfig{}).EndpointsConfig
	for _, name := range unique(append([]string{first}, slices.Sorted(maps.Keys(endpoints))...), asIs) {
		e := cmp.Or(endpoints[name], &network.EndpointSettings{})
		if name == "" || name == network.NetworkDefault {
			if len(e.Aliases)+len(e.DriverOpts) == 0 {
				continue
			}
			name = network.NetworkBridge
		}
		p.service.TaskTemplate.Networks = append(p.service.TaskTemplate.Networks, swarm.NetworkAttachmentConfig{Target: name, Aliases: e.Aliases, DriverOpts: e.DriverOpts})
	}
}

// ParseEndpoint returns the connection of a container to the network that `docker network connect`
// asks for. The endpoint may be nil.
func ParseEndpoint(id, name string, endpoint *network.EndpointSettings) (*api.NetworkAttachment, Findings) {
	e := *cmp.Or(endpoint, &network.EndpointSettings{})
	p := &containerParser{serviceParser: serviceParser{task: &api.TaskSpec{}}}
	if e.NetworkID == id { // Libraries repeat it.
		e.NetworkID = ""
	}
	p.refuseFields("EndpointConfig.", reflect.ValueOf(e), unsupportedEndpoint)
	p.networks([]swarm.NetworkAttachmentConfig{{Target: id, Aliases: e.Aliases, DriverOpts: e.DriverOpts}})
	for i, f := range p.findings {
		p.findings[i].Field = strings.Replace(f.Field, indexed(inTask+"Networks", 0), "EndpointConfig", 1)
	}
	a := &api.NetworkAttachment{NetworkId: id, NetworkName: name}
	for _, parsed := range p.task.GetNetwork().GetNetworks() {
		a.Aliases = parsed.Aliases
	}
	return a, p.findings
}

// publishesAll reports whether the container publishes all exposed ports.
func (p *containerParser) publishesAll() bool {
	return p.host.PublishAllPorts && !slices.ContainsFunc(p.service.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool {
		return n.Target == network.NetworkHost || n.Target == HostNetworkID || n.Target == network.NetworkNone
	})
}

// publish reads the ports. Like an engine, only the container's own node answers on them.
func (p *containerParser) publish() {
	const flag = "--publish"
	if p.host.PublishAllPorts && !p.publishesAll() {
		p.warn("--publish-all", "the container has no network of its own, so no port is published", leaveItOut)
	}
	if !p.fits(flag, len(p.host.PortBindings), warden.PortsMax) || !p.fits("--expose", len(p.config.ExposedPorts), warden.PortsMax) {
		return
	}
	var ports []swarm.PortConfig
	p.ranges = map[int]*api.PortConfig{}
	add := func(port network.Port, published uint64) {
		ports = append(ports, swarm.PortConfig{Protocol: port.Proto(), TargetPort: uint32(port.Num()), PublishedPort: uint32(published), PublishMode: swarm.PortConfigPublishModeHost})
	}
	for _, port := range slices.SortedFunc(maps.Keys(p.host.PortBindings), comparePorts) {
		bindings := p.host.PortBindings[port]
		if len(bindings) == 0 {
			add(port, 0)
		}
		for _, b := range bindings {
			published, err := strconv.ParseUint(cmp.Or(b.HostPort, "0"), 10, 16)
			first, last := parsePortRange(b.HostPort)
			switch {
			case b.HostIP.IsValid() && b.HostIP != netip.IPv4Unspecified():
				p.refuse(flag+" "+port.String(), "a port is published on all addresses of its node, and cannot be limited to "+quote(b.HostIP.String()),
					"leave out the address, or reach the container through a network without publishing the port")
			case first != 0:
				p.ranges[len(ports)] = &api.PortConfig{ChooseFrom: first, ChooseTo: last}
				add(port, 0)
			case err != nil:
				p.refuse(flag+" "+port.String(), quote(b.HostPort)+" is not a port or a range of ports", "name one port, or none to let the cluster choose")
			default:
				add(port, published)
			}
		}
	}
	var exposed []string
	for _, port := range slices.SortedFunc(maps.Keys(p.config.ExposedPorts), comparePorts) {
		switch _, bound := p.host.PortBindings[port]; {
		case bound:
		case p.publishesAll():
			add(port, 0)
		default:
			exposed = append(exposed, port.String())
		}
	}
	if list := strings.Join(exposed, " "); p.report("--expose", warden.CheckText("the list of ports", list, exposedBytesMax)) {
		p.store(exposedPath, list)
	}
	if len(ports) > 0 {
		p.service.EndpointSpec = &swarm.EndpointSpec{Ports: ports}
	}
}

// parsePortRange reads FIRST-LAST. It returns zeros for any other text.
func parsePortRange(text string) (first, last uint32) {
	from, to, _ := strings.Cut(text, "-")
	a, errA := strconv.ParseUint(from, 10, 16)
	b, errB := strconv.ParseUint(to, 10, 16)
	if errA != nil || errB != nil || a == 0 || b < a {
		return 0, 0
	}
	return uint32(a), uint32(b)
}

func comparePorts(a, b network.Port) int {
	return cmp.Or(cmp.Compare(a.Num(), b.Num()), cmp.Compare(a.Proto(), b.Proto()))
}
