package api

import (
	"fmt"
	"slices"
	"strings"
)

// Word returns the name of the mode that users type.
func (m EndpointMode) Word() string {
	if m == EndpointMode_ENDPOINT_MODE_DNSRR {
		return "dnsrr"
	}
	return "vip"
}

// Word returns the name of the mode that users see: "host", "none" or "own". It returns "" if the
// mode is unspecified.
func (m NetworkMode) Word() string { return networkWords[m] }

// Text formats the port as users type it, such as "53/udp".
func (p *HostPort) Text() string { return fmt.Sprintf("%d/%s", p.GetPort(), p.GetProtocol().Word()) }

// In reports whether ports contains p.
func (p *HostPort) In(ports []*HostPort) bool {
	return slices.ContainsFunc(ports, func(o *HostPort) bool { return o.GetProtocol() == p.GetProtocol() && o.GetPort() == p.GetPort() })
}

// PortsWithout returns the ports that are not among others.
func PortsWithout(ports, others []*HostPort) []*HostPort {
	return slices.DeleteFunc(slices.Clone(ports), func(p *HostPort) bool { return p.In(others) })
}

// SilenceText returns the message which tells users that a task does not listen on the given ports.
func SilenceText(ports []*HostPort) string {
	var all []string
	for _, p := range ports {
		all = append(all, p.Text())
	}
	noun := "ports"
	if len(all) == 1 {
		noun = "port"
	}
	return fmt.Sprintf("nothing listens on %s %s, or only on 127.0.0.1", noun, strings.Join(all, ", "))
}
