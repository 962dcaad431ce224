package services

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/namelist"
)

// networkChange holds the flags that change a service's networks and ports.
type networkChange struct {
	add, remove               []string
	publishAdd, publishRemove []string
	endpoint                  api.EndpointMode

	has    []*api.PortConfig // the ports of the service, with those that the cluster chose
	ports  []*api.PortConfig // publishAdd, parsed
	unport []*api.PortConfig // publishRemove, parsed
}

func (u *serviceChange) addNetwork(flags *pflag.FlagSet) {
	n := &u.network
	if !u.create {
		flags.StringArrayVar(&n.remove, "network-rm", nil, "disconnect the service from the network `NAME` (repeatable)")
		flags.StringArrayVar(&n.publishRemove, "publish-rm", nil,
			"stop publishing the target `PORT`[/udp], or PUBLISHED:TARGET[/udp] (repeatable)")
	}
	flags.StringArrayVar(&n.add, u.adds("network"), nil,
		"connect to the network `NAME`, or name=NAME,alias=ALIAS (repeatable); host: the network of the node; bridge: "+
			"only the outside world; none: nothing")
	flags.StringArrayVarP(&n.publishAdd, u.adds("publish"), u.onCreate("p"), nil,
		"publish a port on every node of the zone: "+
			"[PUBLISHED:]`PORT`[/udp] or published=80,target=8080,protocol=tcp,mode=ingress|host,zone=NAME (repeatable)")
	opt.Var(flags, &n.endpoint, "endpoint-mode", "vip|dnsrr",
		"what the service's name resolves to: a virtual IP, or the addresses of the ready tasks"+u.byDefault("vip"), parseEndpointMode)
}

var parseEndpointMode = opt.WordOf(api.EndpointMode_ENDPOINT_MODE_VIP, api.EndpointMode_ENDPOINT_MODE_DNSRR)

// checkNetwork validates the network flags without looking at the service. Errors: CodeUsage.
func (u *serviceChange) checkNetwork() (err error) {
	n := &u.network
	if n.ports, err = parsePorts(n.publishAdd); err != nil {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+u.adds("publish"), "%w", err), publishForm)
	}
	if len(n.ports) > warden.PortsMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "%d published ports; the limit is %d", len(n.ports), warden.PortsMax),
			"publish a shorter range, or give up the isolation of the tasks' network with --"+u.adds("network")+" host")
	}
	if n.unport, err = parseRemovedPorts(n.publishRemove); err != nil {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --publish-rm", "%w", err), "write [PUBLISHED:]TARGET[/udp]")
	}
	alone, named, seen := "", "", map[string]bool{}
	for _, text := range n.add {
		_, network, err := parseNetwork(text)
		if err != nil {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+u.adds("network"), "%w", err), networkForm)
		}
		name := cmp.Or(network.GetNetworkName(), text)
		if seen[name] {
			return warden.Errorf(warden.CodeUsage, "parsing --"+u.adds("network"), "network %s is named twice", name)
		}
		if seen[name] = true; network == nil {
			alone = cmp.Or(alone, name)
		}
		if name != alone {
			named = name
		}
	}
	switch {
	case alone != "" && named != "":
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "network %s cannot be combined with network %s", alone, named), networkForm)
	case len(n.ports) > 0 && (alone == "host" || alone == "none"):
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "a service with network %s cannot publish ports", alone),
			map[string]string{"host": "leave out --" + u.adds("publish"), "none": "leave out --" + u.adds("network") + " none"}[alone])
	}
	return nil
}

// connects returns the first given flag that changes the service's network, or "".
func (u *serviceChange) connects() string {
	return u.firstGiven("network", "network-add", "network-rm", "publish", "publish-add", "publish-rm", "endpoint-mode")
}

// connect applies the network flags to spec, and returns the entries that the flags should have
// removed but did not find. If the flags do not decide the network mode, servicespec.Complete does.
func (u *serviceChange) connect(spec *api.ServiceSpec) (missing []string) {
	if u.connects() == "" {
		return nil
	}
	n, t := &u.network, spec.GetTask()
	has := t.GetNetwork()
	if has == nil && t.SharesHostNetwork() {
		has = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_HOST}
	}
	net := cmp.Or(api.Clone(has), &api.TaskNetwork{})
	missing = append(n.leave(net), n.publish(spec)...)
	n.join(net)
	if len(n.ports) > 0 {
		net.Mode = api.NetworkMode_NETWORK_MODE_OWN
	}
	set(u, "endpoint-mode", &spec.EndpointMode, n.endpoint)
	if len(n.add) > 0 || net.GetMode() != 0 && !proto.Equal(net, has) {
		t.Network = net
	}
	return missing
}

// checkConnected refuses a service that joins networks although its tasks have no network namespace
// of their own. Errors: CodeUsage.
func checkConnected(spec *api.ServiceSpec) error {
	net := spec.GetTask().GetNetwork()
	if net == nil || net.GetMode() == api.NetworkMode_NETWORK_MODE_OWN || len(net.GetNetworks()) == 0 {
		return nil
	}
	name := net.GetNetworks()[0].GetNetworkName()
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", "service %s is in network %s, which cannot be combined with network %s",
		spec.GetName(), name, net.GetMode().Word()),
		"remove it from all networks in the same command: --network-rm "+name)
}

// leave removes networks.
func (n *networkChange) leave(net *api.TaskNetwork) (missing []string) {
	for _, name := range n.remove {
		fits := func(a *api.NetworkAttachment) bool { return a.GetNetworkName() == name || a.GetNetworkId() == name }
		switch mode := net.GetMode(); {
		case slices.ContainsFunc(net.GetNetworks(), fits):
			net.Networks = slices.DeleteFunc(net.GetNetworks(), fits)
		case name == "host" && mode == api.NetworkMode_NETWORK_MODE_HOST, name == "none" && mode == api.NetworkMode_NETWORK_MODE_NONE:
			net.Mode = api.NetworkMode_NETWORK_MODE_OWN
		default:
			missing = append(missing, "network "+name)
		}
	}
	return missing
}

// join adds networks. If the service is already in a network, join updates its aliases there.
func (n *networkChange) join(net *api.TaskNetwork) {
	for _, text := range n.add {
		mode, network, _ := parseNetwork(text) // checked before
		if net.Mode = mode; network == nil {
			continue
		}
		if i := slices.IndexFunc(net.GetNetworks(), func(a *api.NetworkAttachment) bool {
			return a.GetNetworkName() == network.GetNetworkName()
		}); i >= 0 {
			network.NetworkId = net.Networks[i].GetNetworkId()
			net.Networks[i] = network
			continue
		}
		net.Networks = append(net.Networks, network)
	}
}

// publish applies the port flags to spec. A new port replaces any port with the same published
// number.
func (n *networkChange) publish(spec *api.ServiceSpec) (missing []string) {
	const portsShown = 10 // if more ports than this are missing, one warning covers them all
	var absent []string
	for _, gone := range n.unport {
		same := func(p *api.PortConfig) bool {
			return p.GetTarget() == gone.GetTarget() && p.GetProtocol() == gone.GetProtocol() &&
				(gone.GetPublished() == 0 || p.GetPublished() == gone.GetPublished())
		}
		fits := func(p *api.PortConfig) bool {
			return same(p) || p.GetPublished() == 0 && p.GetTarget() == gone.GetTarget() && slices.ContainsFunc(n.has, same)
		}
		absent = append(absent, drop(&spec.Ports, fits, portText(gone))...)
	}
	if len(absent) > portsShown {
		absent = []string{namelist.Some(absent, portsShown)}
	}
	for _, text := range absent {
		missing = append(missing, "published port "+text)
	}
	for _, p := range n.ports {
		same := func(q *api.PortConfig) bool {
			return p.GetProtocol() == q.GetProtocol() && p.GetPublished() == q.GetPublished() &&
				(p.GetPublished() != 0 || p.GetTarget() == q.GetTarget())
		}
		put(&spec.Ports, same, p)
	}
	return missing
}

// parseRemovedPorts parses --publish-rm, which accepts every form of --publish. The mode and the
// zones are ignored.
func parseRemovedPorts(texts []string) (all []*api.PortConfig, err error) {
	for _, text := range texts {
		ports, err := parsePublish(text)
		if err != nil {
			return nil, err
		}
		all = append(all, ports...)
	}
	return all, nil
}

// portText returns a port as --publish takes it.
func portText(p *api.PortConfig) string {
	text := fmt.Sprintf("%d/%s", p.GetTarget(), p.GetProtocol().Word())
	if p.GetPublished() != 0 {
		text = fmt.Sprintf("%d:%s", p.GetPublished(), text)
	}
	return text
}

// networkForm is the hint for a malformed --network.
const networkForm = "write NAME or name=NAME,alias=ALIAS; host, none and bridge cannot be combined with other networks"

// parseNetwork parses NAME or name=NAME[,alias=A]…. The words host, none and bridge give a mode and
// no network.
func parseNetwork(s string) (mode api.NetworkMode, network *api.NetworkAttachment, err error) {
	network = &api.NetworkAttachment{NetworkName: s}
	if strings.ContainsAny(s, "=,") {
		if network, err = parseLongNetwork(s); err != nil {
			return 0, nil, err
		}
	}
	name := network.GetNetworkName()
	switch name {
	case "host":
		mode = api.NetworkMode_NETWORK_MODE_HOST
	case "none":
		mode = api.NetworkMode_NETWORK_MODE_NONE
	case "bridge":
		mode = api.NetworkMode_NETWORK_MODE_OWN
	case "ingress":
		return 0, nil, errors.New("there is no network ingress: publish ports with --publish")
	default:
		if err := warden.CheckNameAnyCase("network", name); err != nil {
			return 0, nil, err
		}
		return api.NetworkMode_NETWORK_MODE_OWN, network, nil
	}
	if len(network.GetAliases()) > 0 {
		return 0, nil, fmt.Errorf("network %s takes no aliases", name)
	}
	return mode, nil, nil
}

func parseLongNetwork(s string) (*api.NetworkAttachment, error) {
	network := &api.NetworkAttachment{}
	for field := range strings.SplitSeq(s, ",") {
		key, value, ok := strings.Cut(field, "=")
		key = strings.ToLower(strings.TrimSpace(key))
		switch {
		case !ok || value == "":
			return nil, fmt.Errorf("%q is not KEY=VALUE", warden.Clip(field))
		case key == "name" && network.NetworkName != "":
			return nil, errors.New("name is given twice")
		case key == "name":
			network.NetworkName = value
		case key == "alias":
			if !slices.Contains(network.Aliases, value) {
				network.Aliases = append(network.Aliases, value)
			}
		case key == "ip", key == "ip6", key == "mac-address", key == "link-local-ip":
			return nil, fmt.Errorf("%s cannot be chosen: a task gets its address from its node", key)
		case key == "driver-opt", key == "gw-priority":
			return nil, fmt.Errorf("%s is not supported", key)
		default:
			return nil, fmt.Errorf("%q is not one of name, alias", warden.Clip(key))
		}
	}
	if network.NetworkName == "" {
		return nil, errors.New("name=NETWORK is missing")
	}
	return network, nil
}
