package api

import (
	"fmt"
	"slices"
	"strings"
)

// Word returns the mode as users write it.
func (m EndpointMode) Word() string {
	if m == EndpointMode_ENDPOINT_MODE_DNSRR {
		return "dnsrr"
	}
	return "vip"
}

// Word returns the mode as users read it: "host", "none" or "own"; "" where none is set.
func (m NetworkMode) Word() string { return networkWords[m] }

// Text returns the port as users write it: "53/udp".
func (p *HostPort) Text() string { return fmt.Sprintf("%d/%s", p.GetPort(), p.GetProtocol().Word()) }

// In reports whether the port is one of ports.
func (p *HostPort) In(ports []*HostPort) bool {
	return slices.ContainsFunc(ports, func(o *HostPort) bool { return o.GetProtocol() == p.GetProtocol() && o.GetPort() == p.GetPort() })
}

// SilenceText says that nothing listens on these ports of a task.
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
