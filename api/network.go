package api

import (
	"bytes"
	"net"
	"net/netip"
	"slices"

	"warden"
	"warden/taskspec"
)

// These are the classes of findings about the path from a node to a peer (NetworkFinding.peer_id).
// Managers merge the findings of these classes from several nodes.
const (
	FindingSilent = "tunnel-closed" // the peer does not answer
	// Packets from the peer arrive, but packets to the peer are lost.
	FindingOneWay = "tunnel-one-way"
	// The tunnel works, but packets are dropped after they leave it.
	FindingDropped = "dropped"
	FindingLarge   = "mtu" // only small packets get through
)

// FindingDiverted is the class of a finding about another program's policy routing rule that
// diverts the cluster's traffic. The affected node cannot answer any peer, so managers omit the
// peers' findings about that node.
const FindingDiverted = "policy-rule"

// These classes in NetworkReport.findings do not mean that the traffic of tasks fails.
const (
	FindingPool        = "pool"        // a route of the host overlaps an address pool
	FindingCrowded     = "connections" // the kernel's table of connections is nearly full
	FindingNewPort     = "new-port"    // peers answer only on the old tunnel
	FindingUnprotected = "unprotected" // the host does not allow a protection
)

// NetworkFindingsMax is the maximum length of NetworkReport.findings.
const NetworkFindingsMax = 16

// ValidFindings returns the well-formed findings, as many as a report may have. An older manager
// stores them without a check.
func (r *NetworkReport) ValidFindings() (valid []*NetworkFinding) {
	isBad := func(s string) bool { return warden.CheckText("", s, warden.LabelValueMax) != nil }
	for _, f := range r.GetFindings()[:min(len(r.GetFindings()), NetworkFindingsMax)] {
		if !slices.ContainsFunc([]string{f.GetClass(), f.GetText(), f.GetHint(), f.GetPeerId()}, isBad) {
			valid = append(valid, f)
		}
	}
	return valid
}

// Word returns the name of the protocol that users type, or "" for an unknown protocol.
func (p Protocol) Word() string {
	switch p {
	case Protocol_PROTOCOL_TCP:
		return "tcp"
	case Protocol_PROTOCOL_UDP:
		return "udp"
	}
	return ""
}

// Word returns the name of the mode that users type, or "" for an unknown mode.
func (m PublishMode) Word() string {
	switch m {
	case PublishMode_PUBLISH_INGRESS:
		return taskspec.PortIngress
	case PublishMode_PUBLISH_HOST:
		return taskspec.PortHost
	}
	return ""
}

// OwnNetwork reports whether tasks of the spec have a network namespace and an address of their
// own.
func (s *TaskSpec) OwnNetwork() bool { return s.GetNetwork().GetMode() == NetworkMode_NETWORK_MODE_OWN }

// Serves reports whether the task accepts connections. The task must be running. It must also be
// healthy if it has a health check, and ready if it has its own network. A task with a health check
// does not reach the running state until it has been healthy once. An absent task does not serve.
func (t *Task) Serves() bool { return t.reportsServing() && !t.Absent() }

// reportsServing reports whether the task accepted connections when its node last reported.
func (t *Task) reportsServing() bool {
	s := t.GetStatus()
	return s.GetState() == TaskState_TASK_RUNNING && s.GetHealth().Serves() && (s.GetReady() || !t.GetSpec().OwnNetwork())
}

// Serves reports whether a task with this health may receive connections.
func (h Health) Serves() bool { return h == Health_HEALTH_UNSPECIFIED || h == Health_HEALTH_HEALTHY }

// Word returns Docker's name for the health, or "" for a task without a health check.
func (h Health) Word() string {
	switch h {
	case Health_HEALTH_STARTING:
		return "starting"
	case Health_HEALTH_HEALTHY:
		return "healthy"
	case Health_HEALTH_UNHEALTHY:
		return "unhealthy"
	}
	return ""
}

// NetworkIDs returns the distinct IDs of the networks that tasks of the spec are in.
func (s *TaskSpec) NetworkIDs() (ids []string) {
	for _, a := range s.GetNetwork().GetNetworks() {
		if !slices.Contains(ids, a.GetNetworkId()) {
			ids = append(ids, a.GetNetworkId())
		}
	}
	return ids
}

// Answers returns the zones whose nodes accept connections on the published port p. These are the
// service's own zone and, in ingress mode, the zones that p lists.
func (s *Service) Answers(p *PortConfig) []string {
	own := s.GetSpec().GetTask().GetZone()
	if p.GetMode() == PublishMode_PUBLISH_HOST {
		return []string{own}
	}
	return append([]string{own}, p.GetZones()...)
}

// SharesHostNetwork reports whether tasks of the spec share their node's network.
func (s *TaskSpec) SharesHostNetwork() bool {
	if s.GetNetwork() == nil {
		return warden.KindOf(s.GetImage()) == warden.KindHost
	}
	return s.GetNetwork().GetMode() == NetworkMode_NETWORK_MODE_HOST
}

// Connects reports whether the node can start tasks that have their own network. This is the case
// if the node has been given its addresses and currently reports a tunnel key that the cluster has
// accepted.
func (n *Node) Connects() bool {
	for _, reported := range n.GetDescription().GetNetwork().GetKeys() {
		for _, taken := range n.GetNetwork().GetKeys() {
			if bytes.Equal(reported.GetPublicKey(), taken.GetPublicKey()) {
				return true
			}
		}
	}
	return false
}

// LacksBridge reports whether the node says that it has no default bridge of a Docker Engine.
func (n *Node) LacksBridge() bool {
	return slices.ContainsFunc(n.GetDescription().GetAbilities(), (*Ability).GetLacksBridge)
}

// UnconfirmedIPs returns the IPv4 addresses that the node reports but that no manager has seen and
// no operator has added.
func (n *Node) UnconfirmedIPs() (ips []string) {
	seen := slices.Clone(n.GetAddedIps())
	if at, err := netip.ParseAddr(n.GetIp()); err == nil {
		seen = append(seen, at.Unmap().String())
	}
	if at, err := netip.ParseAddrPort(n.GetAddress()); err == nil {
		seen = append(seen, at.Addr().Unmap().String())
	}
	for _, ip := range n.GetDescription().GetNetwork().GetIps() {
		if !slices.Contains(seen, ip) {
			ips = append(ips, ip)
		}
	}
	return ips
}

// HasOutsideSubnet reports whether the network has a subnet that lies in none of the address pools.
// The nodes of its zones then route further addresses into the cluster.
func (n *Network) HasOutsideSubnet(pools []string) bool {
	subnet, err := netip.ParsePrefix(n.GetSubnet())
	return err == nil && !slices.ContainsFunc(pools, func(text string) bool {
		pool, err := netip.ParsePrefix(text)
		return err == nil && pool.Bits() <= subnet.Bits() && pool.Contains(subnet.Addr())
	})
}

// SeenIPs returns the addresses at which the managers know the node: the one that they see, and the
// one that a manager advertises. A host name can stand for any address of the manager's host, so
// for a manager that advertises a name, the result also has all addresses that the manager reports.
func (n *Node) SeenIPs() (ips []netip.Addr) {
	if at, err := netip.ParseAddr(n.GetIp()); err == nil {
		ips = append(ips, at.Unmap())
	}
	if at, err := netip.ParseAddrPort(n.GetAddress()); err == nil && !slices.Contains(ips, at.Addr().Unmap()) {
		ips = append(ips, at.Addr().Unmap())
	}
	if n.AdvertisedName() == "" {
		return ips
	}
	for _, text := range n.GetDescription().GetNetwork().GetIps() {
		if at, err := netip.ParseAddr(text); err == nil && !slices.Contains(ips, at) {
			ips = append(ips, at)
		}
	}
	return ips
}

// AdvertisedName returns the host name at which nodes dial this manager. It returns "" if they dial
// an IP address.
func (n *Node) AdvertisedName() string {
	host, _, _ := net.SplitHostPort(n.GetAddress())
	if _, err := netip.ParseAddr(host); err == nil {
		return ""
	}
	return host
}

// WithinAny reports whether one of the ranges contains the whole subnet.
func WithinAny(subnet string, ranges ...string) bool {
	inner, err := netip.ParsePrefix(subnet)
	return err == nil && slices.ContainsFunc(ranges, func(text string) bool {
		outer, err := netip.ParsePrefix(text)
		return err == nil && outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
	})
}
