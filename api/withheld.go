package api

import (
	"fmt"
	"strings"
)

// WithheldMax is the maximum number of withheld ports in a node's report.
const WithheldMax = 64

// withheldShown is how many ports a message names.
const withheldShown = 8

func portTexts(ports []*HostPort) (all []string) {
	for _, p := range ports[:min(len(ports), withheldShown)] {
		all = append(all, p.Text())
	}
	return all
}

// PortsText names the first of the ports, such as "ports 80/tcp, 443/tcp", and counts the others.
func PortsText(ports []*HostPort) string {
	which := "port " + strings.Join(portTexts(ports), ", ")
	if len(ports) > 1 {
		which = strings.Replace(which, "port", "ports", 1)
	}
	if more := len(ports) - withheldShown; more > 0 {
		which += fmt.Sprintf(" and %d more", more)
	}
	return which
}

// Text says who has the ports of a host instead of a service.
func (h PortHolder) Text(ports []*HostPort) string {
	which := PortsText(ports)
	switch h {
	case PortHolder_PORT_HOLDER_WARDEN:
		return "Warden itself uses " + which
	case PortHolder_PORT_HOLDER_ABSENT_PROGRAM:
		return "this host keeps " + which + " for a program that listened there before"
	}
	return "another program on this host uses " + which
}

// Hint says how a service can get the ports.
func (h PortHolder) Hint(ports []*HostPort) string {
	release := "run `warden release-port " + strings.Join(portTexts(ports), " ") + "` on the host"
	switch h {
	case PortHolder_PORT_HOLDER_WARDEN:
		return "publish another port"
	case PortHolder_PORT_HOLDER_ABSENT_PROGRAM:
		return "if the program is gone for good, " + release
	}
	return "publish another port, or end the program and " + release
}
