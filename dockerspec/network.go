package dockerspec

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"

	"warden/api"
	"warden/internal/clients/specrule"
)

// Docker's driver and scope for Warden's only kind of network.
const (
	networkDriver = "overlay"
	networkScope  = "swarm"
)

// postedDriver is the stored option of a network that was posted with Docker's default driver,
// bridge. Such a network is an overlay too, but Compose refuses it unless it shows that driver.
const postedDriver = "warden.posted-driver"

// WhyNoIPv6Subnet is the reason for refusing an IPv6 subnet.
const WhyNoIPv6Subnet = "a network has no IPv6 subnet, because tasks reach each other over IPv4"

// HostNetworkID is the ID of HostNetwork.
const HostNetworkID = "host000000000000000000000"

// ParseNetwork returns the request that creates the network. Managers refuse EnableIPv6 unless the
// network's zones allow IPv6.
func ParseNetwork(spec *network.CreateRequest, opt Options) (*api.CreateNetworkRequest, Findings) {
	labels, zones, found := splitZones(spec.Labels, opt)
	r := &api.CreateNetworkRequest{Name: spec.Name, Labels: labels, Zones: zones, Internal: spec.Internal, Attachable: spec.Attachable}
	r.ZonesImplied = spec.Labels[ZonesLabel] == ""
	refuse := func(asked bool, field, text, hint string) {
		if asked {
			found.refuse(field, text, hint)
		}
	}
	refuse(spec.Driver != "" && spec.Driver != networkDriver && spec.Driver != network.NetworkBridge, "Driver",
		"all networks use the driver overlay, not "+quote(spec.Driver),
		"leave the driver out. A service that needs its node's network joins the network `host`")
	refuse(spec.Scope != "" && spec.Scope != networkScope, "Scope", "all networks have the scope swarm", leaveItOut)
	refuse(spec.EnableIPv4 != nil && !*spec.EnableIPv4, "EnableIPv4", "tasks have IPv4 addresses", leaveItOut)
	refuse(spec.Ingress, "Ingress", "published ports need no network", leaveItOut)
	refuse(spec.ConfigOnly, "ConfigOnly", "networks cannot share a configuration", "give each network its own settings")
	refuse(spec.ConfigFrom != nil && spec.ConfigFrom.Network != "", "ConfigFrom", "networks cannot share a configuration", "give each network its own settings")
	if ipam := spec.IPAM; ipam != nil {
		const fromPools = "tasks get their addresses from their node"
		refuse(ipam.Driver != "" && ipam.Driver != "default", "IPAM.Driver", "the managers give out all addresses", leaveItOut)
		refuse(len(ipam.Options) > 0, "IPAM.Options", "the managers give out all addresses", "leave them out")
		for i, c := range ipam.Config {
			field := indexed("IPAM.Config", i) + "."
			if c.Subnet.Addr().Is6() {
				found.refuse(field+"Subnet", WhyNoIPv6Subnet, leaveItOut+"; IPv6 towards the outside needs no subnet")
				continue
			}
			refuse(c.Subnet.IsValid() && r.Subnet != "", field+"Subnet", "a network has one subnet, for its virtual IPs", "keep one IPv4 subnet")
			refuse(c.Gateway.IsValid(), field+"Gateway", "the node of a task is its gateway", leaveItOut)
			refuse(c.IPRange.IsValid(), field+"IPRange", fromPools, "choose the addresses of all tasks with `docker swarm init --default-addr-pool`")
			refuse(len(c.AuxAddress) > 0, field+"AuxiliaryAddresses", fromPools, "keep addresses that others use out of the subnet and the cluster's address pools")
			if c.Subnet.IsValid() && r.Subnet == "" {
				r.Subnet = c.Subnet.Masked().String()
				found = append(found, Finding{Field: field + "Subnet", Text: "the subnet holds only the virtual IPs of services, and " + fromPools,
					Hint: "a program that admits clients by their address must admit the cluster's address pools"})
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(spec.Options)) {
		switch key {
		case "encrypted": // Networks are always encrypted.
		case api.MTUOption:
			if _, err := api.ParseMTU(spec.Options[key]); err != nil {
				found = append(found, Finding{Field: "Options", Text: "the option " + api.MTUOption + " has no effect, because " + err.Error()})
			}
		default:
			found.refuse("Options", "networks have no option "+quote(key), leaveItOut)
		}
	}
	r.Options = spec.Options
	if spec.Driver == network.NetworkBridge {
		r.Options = withOption(r.Options, postedDriver, spec.Driver)
	}
	if spec.EnableIPv6 != nil && *spec.EnableIPv6 {
		r.Options = withOption(r.Options, specrule.IPv6Option, "true")
	}
	return r, found
}

// withOption returns a copy of the options with one more.
func withOption(options map[string]string, key, value string) map[string]string {
	all := map[string]string{key: value}
	maps.Copy(all, options)
	return all
}

// FormatNetwork shows a network.
func FormatNetwork(n *api.Network) network.Network {
	shown := network.Network{
		Name: n.GetName(), ID: n.GetId(), Created: timeOf(n.GetMeta().GetCreatedNs()), Scope: networkScope, Driver: networkDriver, EnableIPv4: true,
		IPAM: network.IPAM{Driver: "default", Config: []network.IPAMConfig{}}, Internal: n.GetInternal(), Attachable: n.GetAttachable(),
		Options: map[string]string{}, Labels: shownLabels(n), EnableIPv6: specrule.AsksForIPv6(n.GetOptions()),
	}
	maps.Copy(shown.Options, n.GetOptions())
	delete(shown.Options, specrule.IPv6Option)
	if delete(shown.Options, postedDriver); n.GetOptions()[postedDriver] == network.NetworkBridge {
		shown.Driver = network.NetworkBridge
	}
	if subnet, err := netip.ParsePrefix(n.GetSubnet()); err == nil {
		shown.IPAM.Config = []network.IPAMConfig{{Subnet: subnet}}
	}
	return shown
}

// HostNetwork shows Docker's network "host", which is each node's own network. The cluster has no
// record of this network.
func HostNetwork() network.Network {
	n := FormatNetwork(&api.Network{Id: HostNetworkID, Name: network.NetworkHost})
	n.Driver, n.Scope = network.NetworkHost, "local"
	return n
}
