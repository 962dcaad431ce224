package dispatcher

import (
	"math"
	"slices"

	"warden"
	"warden/api"
)

// cutPorts returns the valid ports among those that a node reports as silent or exposed, each
// once, without unknown fields, and no more than warden.FewPortsMax.
func cutPorts(reported []*api.HostPort) (ports []*api.HostPort) {
	for _, p := range reported[:min(len(reported), warden.FewPortsMax)] {
		if p.GetProtocol().Word() != "" && p.GetPort() > 0 && p.GetPort() <= math.MaxUint16 && !p.In(ports) {
			ports = append(ports, &api.HostPort{Protocol: p.GetProtocol(), Port: p.GetPort()})
		}
	}
	return ports
}

// cutIPv6 returns a copy of s.Ipv6 with cutPorts applied, or nil if the task does not run.
func cutIPv6(s *api.TaskStatus) *api.TaskIPv6 {
	if s.GetIpv6() == nil || s.GetState() != api.TaskState_TASK_RUNNING {
		return nil
	}
	return &api.TaskIPv6{Silent: cutPorts(s.GetIpv6().GetSilent())}
}

// managerPortsMax limits the ports that a node may report for its manager.
const managerPortsMax = 8

// portsReported reports whether the lists of ports in a description are within their limits.
func portsReported(d *api.NodeDescription) bool {
	isBad := func(port uint32) bool { return port == 0 || port > math.MaxUint16 }
	own, withheld := d.GetManagerPorts(), d.GetNetwork().GetWithheld()
	return len(own) <= managerPortsMax && !slices.ContainsFunc(own, isBad) && len(withheld) <= api.WithheldMax
}

// samePorts reports whether a node's list has the same ports as a list that is already cut.
func samePorts(reported, known []*api.HostPort) bool {
	return slices.EqualFunc(cutPorts(reported), known, func(p, q *api.HostPort) bool { return p.In([]*api.HostPort{q}) })
}

// withExposed returns the report with the exposed ports that count. A task has none unless its spec
// asks for them. The first list of a task stays, because an image does not change, and a restarted
// daemon reports before it has read the list.
func withExposed(r *api.TaskReport, task *api.Task, told *api.TaskReport) *api.TaskReport {
	ports := task.GetStatus().GetExposed()
	if len(ports) == 0 {
		ports = told.GetStatus().GetExposed()
	}
	if len(ports) == 0 && task.GetSpec().GetContainer().GetReportExposed() || r.GetStatus() == nil || samePorts(r.Status.Exposed, ports) {
		return r
	}
	r = api.Clone(r)
	r.Status.Exposed = ports
	return r
}
