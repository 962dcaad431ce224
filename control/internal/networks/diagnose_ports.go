package networks

import (
	"fmt"
	"net/netip"
	"slices"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/network/families"
)

// silentPorts names the published ports on which none of the ready tasks of a service listens.
func (d *diagnosis) silentPorts(s *api.Service, tasks []*api.Task) {
	ready := slices.DeleteFunc(slices.Clone(tasks), func(t *api.Task) bool { return !t.GetStatus().GetReady() })
	if len(ready) == 0 {
		return // another finding says why
	}
	silent := slices.DeleteFunc(slices.Clone(ready[0].GetStatus().GetSilent()), func(p *api.HostPort) bool {
		return slices.ContainsFunc(ready, func(t *api.Task) bool { return !p.In(t.GetStatus().GetSilent()) })
	})
	if name := s.GetSpec().GetName(); len(silent) > 0 {
		d.find(nil, "silent-port",
			fmt.Sprintf("make the program listen there, or stop publishing the port: `wardenctl service update --publish-rm %s %s`",
				silent[0].Text(), name),
			"in the tasks of service %s, %s or over IPv6", name, api.SilenceText(silent))
	}
}

// onlyIPv4 adds a note on the zones that forbid IPv6 and publish ports of the services.
func (d *diagnosis) onlyIPv4(services ...*api.Service) {
	var zones []string
	for _, s := range services {
		for _, p := range s.Ports {
			zones = append(zones, slices.DeleteFunc(s.Answers(p), func(zone string) bool { return !d.forbidsIPv6(zone) })...)
		}
	}
	slices.Sort(zones)
	if zones = slices.Compact(zones); len(zones) > 0 {
		d.notes = append(d.notes, &api.NodeFinding{Finding: &api.NetworkFinding{Class: "ipv4", Hint: allowIPv6(zones[0]),
			Text: "published ports answer on the IPv4 addresses of the nodes, not on their IPv6 addresses, because IPv6 is forbidden in zone " +
				report.Some(zones)}})
	}
}

// ipv6Clients says why a service's published ports refuse IPv6 clients. That is only a note, unless
// a node of its zone has no IPv4 address to call instead.
func (d *diagnosis) ipv6Clients(s *api.Service) {
	if len(s.Ports) == 0 {
		return
	}
	d.onlyIPv4(s)
	zone := s.GetSpec().GetTask().GetZone()
	why, hint := d.whyNoIPv6Clients(s, s.Ports...)
	if why != "" && !d.forbidsIPv6(zone) {
		d.notes = append(d.notes, &api.NodeFinding{Finding: &api.NetworkFinding{Class: "ipv4", Text: why, Hint: hint}})
	}
	for _, n := range d.v.Nodes() {
		switch obstacle := families.ObstacleOf(families.Of(n)); {
		case n.Zone != zone || !n.Connects():
		case isIPv6Only(n) && why != "":
			d.find(n, "no-ipv4", hint, "it has no IPv4 address, and %s", why)
		case obstacle.Reason == "" || d.forbidsIPv6(zone):
		case isIPv6Only(n):
			d.find(n, "no-ipv4", obstacle.Remedy, "it has no IPv4 address, and answers no IPv6 clients, because %s", obstacle.Reason)
		case len(d.notes) < findingsMax:
			d.notes = append(d.notes, &api.NodeFinding{NodeId: n.Id, Hostname: n.Hostname, Finding: &api.NetworkFinding{Class: "no-ipv6",
				Text: "it answers no IPv6 clients, because " + obstacle.Reason, Hint: obstacle.Remedy}})
		}
	}
}

// whyNoIPv6Clients says why a service refuses IPv6 clients at some of the ports. It returns "" if
// the service takes them, has no ready task, or is hidden from the caller.
func (d *diagnosis) whyNoIPv6Clients(s *api.Service, ports ...*api.PortConfig) (why, hint string) {
	if d.v.Service(s.Id) == nil {
		return "", ""
	}
	refuses := "service " + s.GetSpec().GetName() + " refuses IPv6 clients: "
	if why, hint := d.whyNoIPv6(s); why != "" {
		return refuses + why, hint
	}
	ready := slices.DeleteFunc(slices.Clone(d.v.TasksByService(s.Id)), func(t *api.Task) bool { return !t.Serves() })
	able := slices.DeleteFunc(slices.Clone(ready), func(t *api.Task) bool { return t.GetStatus().GetIpv6() == nil })
	var silent []string
	for _, p := range ports {
		target := &api.HostPort{Protocol: p.Protocol, Port: p.Target}
		listens := slices.ContainsFunc(able, func(t *api.Task) bool { return !target.In(t.Status.Ipv6.Silent) })
		if !listens && !slices.Contains(silent, target.Text()) {
			silent = append(silent, target.Text())
		}
	}
	switch {
	case len(ready) == 0 || len(silent) == 0:
		return "", ""
	case len(able) == 0:
		return refuses + "none of its ready tasks has IPv6", "see in `wardenctl status` which nodes cannot give their tasks IPv6"
	}
	return refuses + "its tasks do not listen on " + report.Some(silent) + " over IPv6",
		"make the program listen on [::], or put a proxy in front of it"
}

// isIPv6Only tells whether a node has no IPv4 address that others could call. Pure.
func isIPv6Only(n *api.Node) bool {
	seen, err := netip.ParseAddr(n.Ip)
	return err == nil && !seen.Unmap().Is4() && len(n.GetDescription().GetNetwork().GetIps()) == 0
}
