package state

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/state/netrule"
)

// This file has the rules for networks. They apply from warden.NetworksVersion on.

// ReservedNetworks lists the names that no network can have, because `--network` gives these words
// a special meaning.
var ReservedNetworks = netrule.Reserved

func ruleNetwork(x *tx, old, next *api.Network) error {
	if err := cmp.Or(
		checkID("the network's ID", next.GetId()),
		warden.CheckLabels("labels", next.GetLabels()),
		zonesExist(x, next.GetZones())); err != nil {
		return err
	}
	if x.version() >= warden.DockerFieldsVersion {
		if err := warden.CheckLabels("options", next.GetOptions()); err != nil {
			return err
		}
	}
	if x.version() >= warden.ManagerPortsVersion {
		next.DeployerSubnet = old.GetDeployerSubnet()
		if old == nil && next.GetSubnet() != "" {
			next.DeployerSubnet = x.guard().limited()
		}
	}
	if x.version() >= warden.NetworkMTUVersion {
		next.Mtu = old.GetMtu()
		if old == nil {
			// An invalid value gives 0, which means no MTU. Clients warn about it.
			next.Mtu, _ = api.ParseMTU(next.GetOptions()[api.MTUOption])
		}
	}
	if old != nil {
		if err := frozen(old, next, func(c *api.Network) { c.Labels, c.Zones = old.GetLabels(), old.GetZones() }); err != nil {
			return err
		}
		var users []string
		for _, s := range list[*api.Service](x.txn, api.Kind_KIND_SERVICE, byNetwork, next.GetId()) {
			if !slices.Contains(next.GetZones(), s.GetSpec().GetTask().GetZone()) {
				users = append(users, "service "+s.GetSpec().GetName())
			}
		}
		return warden.Wrap("closing it to a zone", inUse(users))
	}
	if slices.ContainsFunc(ReservedNetworks, func(name string) bool { return x.sameName(name, next.GetName()) }) {
		return invalid("a network cannot have the name %s, which is reserved", next.GetName())
	}
	if err := cmp.Or(x.unique(api.Kind_KIND_NETWORK, next.GetName()), x.room(api.Kind_KIND_NETWORK, warden.NetworksMax)); err != nil {
		return err
	}
	h := &holder{networkID: next.GetId(), taken: map[uint32]bool{}, fixed: next.GetSubnet() != ""}
	x.holders[Key{api.Kind_KIND_NETWORK, next.GetId()}] = h
	if next.GetSubnet() == "" {
		_, err := addPoolBlock(x, h)
		return err
	}
	p, err := freeSubnet(x, next.GetSubnet())
	if err == nil {
		addBlock(x, h, p)
	}
	return err
}

func zonesExist(x *tx, zones []string) error {
	if len(zones) == 0 {
		return invalid("it names no zone")
	}
	if len(zones) > warden.ZonesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d zones; the limit is %d", len(zones), warden.ZonesMax)
	}
	for i, z := range zones {
		if slices.Contains(zones[:i], z) {
			return invalid("zone %s is listed twice", warden.Clip(z))
		}
		if err := zoneExists(x, z); err != nil {
			return err
		}
	}
	return nil
}

// freeSubnet parses the subnet that an operator chose for the virtual IPs of a network, and checks
// that its addresses are free.
func freeSubnet(x *tx, text string) (netip.Prefix, error) {
	p, err := netrule.Subnet(text)
	if err != nil {
		return p, err
	}
	s := spanOf(p)
	within, _ := pools(x.cluster())
	for _, pool := range within {
		if s.first <= pool.first && pool.last <= s.last {
			return p, warden.Hint(invalid("the subnet %s contains a whole address pool of the cluster", p), "use a smaller subnet, or one outside the pools that `wardenctl status` shows")
		}
	}
	if taken := overlappingBlocks(x, s, 1); len(taken) > 0 {
		return p, warden.Hint(warden.Errorf(warden.CodeInUse, "", "the subnet %s overlaps %s of %s", p, taken[0].GetPrefix(), blockOwner(x, taken[0])), "choose another, or leave out --subnet")
	}
	return p, noHostIn(x, p)
}

// networksOpen refuses an attachment to a network that does not exist or is not open to the zone.
func networksOpen(x *tx, in []*api.NetworkAttachment, zone string) error {
	for _, a := range in {
		n := x.network(a.GetNetworkId())
		switch {
		case n == nil || n.GetName() != a.GetNetworkName():
			return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no network %s (%s)", warden.Clip(a.GetNetworkName()), warden.Clip(a.GetNetworkId())),
				"create it first: `wardenctl network create NAME`")
		case !slices.Contains(n.GetZones(), zone):
			return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "network %s is not open to zone %s", n.GetName(), warden.Clip(zone)),
				"create a network for both: `wardenctl network create --zone "+strings.Join(n.GetZones(), " --zone ")+" --zone "+warden.Clip(zone)+" NAME`")
		}
	}
	return nil
}

func ruleDeleteNetwork(x *tx, old *api.Network) error {
	var tasks []*api.Task
	var last *api.TaskSpec // consecutive tasks usually share one spec
	in := false
	for t := range every[*api.Task](x.txn, api.Kind_KIND_TASK) {
		if t.GetSpec() != last {
			last, in = t.GetSpec(), slices.Contains(t.GetSpec().NetworkIDs(), old.GetId())
		}
		if in {
			tasks = append(tasks, t)
		}
	}
	if err := release(x, list[*api.Service](x.txn, api.Kind_KIND_SERVICE, byNetwork, old.GetId()), tasks); err != nil {
		return err
	}
	releaseBlocks(x, api.Kind_KIND_NETWORK, old.GetId())
	return nil
}

// checkHostPorts checks a zone's list of host ports, which are the ports on a node that tasks may
// connect to.
func checkHostPorts(ports []*api.HostPort) error {
	if len(ports) > warden.HostPortsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d host ports; the limit is %d", len(ports), warden.HostPortsMax)
	}
	seen := map[string]bool{}
	for _, p := range ports {
		key := portKey(p.GetProtocol(), p.GetPort())
		switch {
		case p.GetProtocol().Word() == "" || p.GetPort() == 0 || p.GetPort() > portMax:
			return invalid("a host port is out of range, or its protocol is neither tcp nor udp")
		case seen[key]:
			return invalid("host port %s is listed twice", key)
		}
		seen[key] = true
	}
	return nil
}
