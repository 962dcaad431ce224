package state

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"warden"
	"warden/api"
)

// The rules in this file keep services and networks from taking the ports and the routes of a
// manager. They only refuse early: each node keeps its own ports, whatever the state says.

// managerPorts returns the TCP ports on which a node serves while it is a manager.
func managerPorts(x *tx, n *api.Node) (ports []uint32) {
	_, text, _ := net.SplitHostPort(n.GetAddress())
	if port, err := strconv.ParseUint(text, 10, 32); err == nil && fmt.Sprint(port) == text {
		ports = append(ports, uint32(port))
	}
	if x.version() >= warden.ManagerPortsVersion {
		ports = append(ports, n.GetDescription().GetManagerPorts()...)
	}
	return ports
}

// publishes reports whether the service has the TCP port in the zone.
func publishes(s *api.Service, port uint32, zone string) bool {
	return slices.ContainsFunc(s.GetPorts(), func(p *api.PortConfig) bool {
		return p.GetProtocol() == api.Protocol_PROTOCOL_TCP && p.GetPublished() == port && slices.Contains(s.Answers(p), zone)
	})
}

// freeOfManagers refuses a TCP port that a manager in one of the zones uses. A service that has the
// port already may keep it, because a manager can get another port with a restart, and the service
// must not become impossible to update.
func freeOfManagers(x *tx, old *api.Service, p *api.PortConfig, zones []string) error {
	port, bothSides := p.GetPublished(), x.version() >= warden.ManagerPortsVersion
	for _, m := range list[*api.Node](x.txn, api.Kind_KIND_NODE, byManager, yes) {
		if !slices.Contains(managerPorts(x, m), port) {
			continue
		}
		taken := warden.Errorf(warden.CodeInUse, "", "port %d/tcp is taken: manager %s serves the cluster there", port, m.GetHostname())
		if !bothSides && slices.Contains(zones, m.GetZone()) {
			return taken
		}
		if bothSides && slices.ContainsFunc(zonesOf(m), func(z string) bool { return slices.Contains(zones, z) && !publishes(old, port, z) }) {
			return warden.Hint(taken, "choose another port, or a zone without managers")
		}
	}
	return nil
}

// ruleManagerEnters checks a node that becomes a manager of a zone, by a join, a promotion or a
// move. It refuses if a service publishes one of the manager's ports there, or if a deployer's
// subnet would change the manager's routes or hide its address.
func ruleManagerEnters(x *tx, old, next *api.Node) error {
	if x.version() < warden.ManagerPortsVersion || !isManager(next) {
		return nil
	}
	// A new cluster and a restore must get their manager in any case.
	restoring := isHeld(x.cluster()) || x.catchesUp(old)
	if x.genesis || restoring {
		return nil
	}
	for _, zone := range zonesOf(next) {
		if isManager(old) && slices.Contains(zonesOf(old), zone) {
			continue
		}
		if err := cmp.Or(portsUnpublished(x, next, zone), routesUntouched(x, zone)); err != nil {
			return err
		}
	}
	if isManager(old) {
		return nil
	}
	return addressUnused(x, next)
}

func portsUnpublished(x *tx, manager *api.Node, zone string) error {
	for _, port := range managerPorts(x, manager) {
		for s := range each[*api.Service](x.txn, api.Kind_KIND_SERVICE, byPort, portKey(api.Protocol_PROTOCOL_TCP, port)) {
			if publishes(s, port, zone) {
				return warden.Hint(warden.Errorf(warden.CodeInUse, "", "a manager needs port %d/tcp, but %s publishes it in zone %s",
					port, x.mention(s, s.GetSpec().GetName()), zone),
					"let the service publish another port, or choose a zone without that service")
			}
		}
	}
	return nil
}

// routesUntouched refuses a manager in a zone where a deployer has chosen a subnet outside the
// pools. guard.subnet applies the same rule to a new network.
func routesUntouched(x *tx, zone string) error {
	for n := range each[*api.Network](x.txn, api.Kind_KIND_NETWORK, byZone, zone) {
		if n.GetDeployerSubnet() && n.HasOutsideSubnet(x.cluster().GetAddressPools()) {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "",
				"a manager in zone %s would lose its route to %s, which a deployer chose as the subnet of %s",
				zone, n.GetSubnet(), x.mention(n, n.GetName())), "remove the network, or create it again as an admin if its subnet is harmless")
		}
	}
	return nil
}

// addressUnused refuses a manager whose address lies in a deployer's subnet, because the nodes of
// that network's zones could not reach the manager. noHostIn applies the same rule to a new
// network.
func addressUnused(x *tx, manager *api.Node) error {
	for _, at := range slices.DeleteFunc(manager.SeenIPs(), netip.Addr.Is6) {
		n := x.network(blockWith(x.txn, number(at)).GetNetworkId())
		if n.GetDeployerSubnet() {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the manager's address %s lies in %s, which a deployer chose as the subnet of %s",
				at, n.GetSubnet(), x.mention(n, n.GetName())), "remove the network, or give the host another address")
		}
	}
	return nil
}
