package api

import (
	"bytes"
	"net/netip"
	"slices"

	"warden"
	"warden/taskspec"
)

// Classes of findings about the way from a node to its peer (NetworkFinding.peer_id). Managers join findings of these classes.
const (
	FindingSilent  = "tunnel-closed"  // nothing comes back
	FindingOneWay  = "tunnel-one-way" // packets arrive from the peer, but packets to it are lost
	FindingDropped = "dropped"        // the tunnel works, but what comes out of it is dropped
	FindingLarge   = "mtu"            // only small packets get through
)

// FindingDiverted is the class of a finding about a foreign policy rule that takes the cluster's
// traffic. The node answers no peer, so managers leave out what the peers find about the node.
const FindingDiverted = "policy-rule"

// Word returns the protocol as users write it; "" for one that does not exist.
func (p Protocol) Word() string {
	switch p {
	case Protocol_PROTOCOL_TCP:
		return "tcp"
	case Protocol_PROTOCOL_UDP:
		return "udp"
	}
	return ""
}

// Word returns the mode as users write it; "" for one that does not exist.
func (m PublishMode) Word() string {
	switch m {
	case PublishMode_PUBLISH_INGRESS:
		return taskspec.PortIngress
	case PublishMode_PUBLISH_HOST:
		return taskspec.PortHost
	}
	return ""
}

// OwnNetwork reports whether tasks of the spec have a network namespace and an address of their own.
func (s *TaskSpec) OwnNetwork() bool { return s.GetNetwork().GetMode() == NetworkMode_NETWORK_MODE_OWN }

// Serves reports whether the task takes connections: it runs, is healthy where it has a health check, and listens where it has a network of its own.
// A task that was never healthy does not run yet.
func (t *Task) Serves() bool {
	s := t.GetStatus()
	return s.GetState() == TaskState_TASK_RUNNING && s.GetHealth().Serves() && (s.GetReady() || !t.GetSpec().OwnNetwork())
}

// Serves reports whether a task with this health may take connections.
func (h Health) Serves() bool { return h == Health_HEALTH_UNSPECIFIED || h == Health_HEALTH_HEALTHY }

// Word returns the health as Docker writes it; "" for a task without a health check.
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

// Answers returns the zones whose nodes answer the port of the service: its own, and with ingress those that the port names.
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

// Connects reports whether tasks with a network of their own can start on the node: it has its place among the addresses, and says at
// present that others reach it by a key that the cluster took.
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

// UnconfirmedIPs returns the IPv4 addresses that the node reports and neither a manager has seen nor an operator has added.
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
