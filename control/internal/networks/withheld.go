package networks

import (
	"fmt"
	"maps"
	"slices"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/placing/rootless"
	"warden/store"
)

// withholding says that nodes keep ports from a service, and for whom.
type withholding struct {
	withholdingCause
	ports []*api.HostPort
	nodes []*api.Node
}

type withholdingCause struct {
	service *api.Service
	holder  api.PortHolder
}

// publishers holds the services of each published port. Only in host mode can there be several.
type publishers map[zonePort][]*api.Service

type zonePort struct {
	zone     string
	protocol api.Protocol
	port     uint32
}

func publishersOf(services []*api.Service) publishers {
	all := publishers{}
	for _, s := range services {
		for _, p := range s.GetPorts() {
			for _, zone := range s.Answers(p) {
				at := zonePort{zone, p.GetProtocol(), p.GetPublished()}
				all[at] = append(all[at], s)
			}
		}
	}
	return all
}

// withheldBy returns the ports that a node withholds from the services. A port in host mode counts
// only for a service with a task on the node.
func (all publishers) withheldBy(v *store.View, n *api.Node) map[withholdingCause][]*api.HostPort {
	ports := map[withholdingCause][]*api.HostPort{}
	for _, w := range n.GetDescription().GetNetwork().GetWithheld() {
		at := zonePort{n.GetZone(), w.GetPort().GetProtocol(), w.GetPort().GetPort()}
		for _, s := range all[at] {
			inHostMode := slices.ContainsFunc(s.GetPorts(), func(p *api.PortConfig) bool {
				return p.GetPublished() == at.port && p.GetProtocol() == at.protocol && p.GetMode() == api.PublishMode_PUBLISH_HOST
			})
			if !inHostMode || slices.ContainsFunc(v.TasksByNode(n.GetId()), func(t *api.Task) bool {
				return t.GetServiceId() == s.GetId() && t.Holds()
			}) {
				cause := withholdingCause{s, w.GetHolder()}
				ports[cause] = append(ports[cause], w.GetPort())
			}
		}
	}
	return ports
}

// withholdings matches the reports of nodes with the ports of the services. It joins the nodes that
// withhold the same ports for the same reason. Pure.
func withholdings(v *store.View, services []*api.Service) (all []*withholding) {
	if !slices.ContainsFunc(services, func(s *api.Service) bool { return len(s.GetPorts()) > 0 }) {
		return nil
	}
	nodes := slices.DeleteFunc(slices.Clone(v.Nodes()), func(n *api.Node) bool {
		return len(n.GetDescription().GetNetwork().GetWithheld()) == 0
	})
	if len(nodes) == 0 {
		return nil
	}
	publishers := publishersOf(services)
	joined := map[string]*withholding{}
	for _, n := range nodes {
		for cause, ports := range publishers.withheldBy(v, n) {
			key := cause.service.GetSpec().GetName() + " " + cause.holder.Text(ports)
			if joined[key] == nil {
				joined[key] = &withholding{withholdingCause: cause, ports: ports}
			}
			joined[key].nodes = append(joined[key].nodes, n)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(joined)) {
		all = append(all, joined[key])
	}
	return all
}

// WithheldPorts returns a line for each group of nodes on which a service does not answer. Pure.
func WithheldPorts(v *store.View, services []*api.Service) (lines []string) {
	for _, w := range withholdings(v, services) {
		lines = append(lines, fmt.Sprintf("service %s does not answer on %s: %s; %s",
			w.service.GetSpec().GetName(), report.Hosts(w.nodes), w.holder.Text(w.ports), w.holder.Hint(w.ports)))
	}
	return report.AtMost(lines)
}

// UnansweredPorts names the services with a port that every node withholds. Pure.
func UnansweredPorts(v *store.View) (found finding.List) {
	lost := map[string][]*api.HostPort{} // by the name of the service
	for _, w := range withholdings(v, v.Services()) {
		name := w.service.GetSpec().GetName()
		for _, p := range w.ports {
			if w.service.Wanted() > 0 && !p.In(lost[name]) && !answersSomewhere(v.Whole(), w.service, p) {
				lost[name] = append(lost[name], p)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(lost)) {
		var ports []string
		for _, p := range lost[name] {
			ports = append(ports, p.Text())
		}
		found.Add(finding.PortUnanswered, name, ports)
	}
	return report.PerNode(found)
}

// answersSomewhere reports whether any node gives a published port to the service.
func answersSomewhere(v *store.View, s *api.Service, at *api.HostPort) bool {
	gives := func(n *api.Node) bool {
		if n.GetNetwork() == nil || rootless.Is(n) {
			return false
		}
		return !slices.ContainsFunc(n.GetDescription().GetNetwork().GetWithheld(), func(w *api.WithheldPort) bool {
			return w.GetPort().GetPort() == at.GetPort() && w.GetPort().GetProtocol() == at.GetProtocol()
		})
	}
	return slices.ContainsFunc(s.GetPorts(), func(p *api.PortConfig) bool {
		switch {
		case p.GetPublished() != at.GetPort() || p.GetProtocol() != at.GetProtocol():
			return false
		case p.GetMode() == api.PublishMode_PUBLISH_HOST:
			return slices.ContainsFunc(v.TasksByService(s.GetId()), func(t *api.Task) bool { return t.Holds() && gives(v.Node(t.GetNodeId())) })
		}
		zones := s.Answers(p)
		return slices.ContainsFunc(v.Nodes(), func(n *api.Node) bool { return slices.Contains(zones, n.GetZone()) && gives(n) })
	})
}

// WithheldPortsOf is like WithheldPorts, for the IDs of services.
func WithheldPortsOf(v *store.View, ids []string) []string {
	var services []*api.Service
	for _, id := range ids {
		services = append(services, v.Service(id))
	}
	return WithheldPorts(v, services)
}

// withholders names the nodes that withhold a port of the service and run none of its tasks. The
// nodes of the tasks answer for themselves.
func (d *diagnosis) withholders(s *api.Service, tasks []*api.Task) {
	for _, w := range withholdings(d.v, []*api.Service{s}) {
		for _, n := range w.nodes {
			if !slices.ContainsFunc(tasks, func(t *api.Task) bool { return t.GetNodeId() == n.GetId() }) {
				d.find(n, "port", w.holder.Hint(w.ports), "%s, so service %s does not answer there", w.holder.Text(w.ports), s.GetSpec().GetName())
			}
		}
	}
}
