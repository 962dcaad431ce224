package taskspec

import (
	"slices"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// Endpoint has the values that say how a service is reached.
type Endpoint struct {
	Network      string // the tasks' network mode; see Program.Network
	Ports        []Port
	AddressesAll bool // the name resolves to all task addresses, not to a virtual IP
	ModeKnown    bool // the endpoint mode is valid
	Replicas     uint64
	ApplyVersion uint32 // of the rules that apply
}

// Port is a port that a service publishes.
type Port struct {
	Protocol          string // "tcp" or "udp"; "" if invalid
	Target, Published uint32 // Published 0: the cluster chooses one
	Mode              string // PortIngress or PortHost; "" if invalid
	Zones             []string
	// ChooseFrom and ChooseTo bound the cluster's choice. Both are 0 if any port will do.
	ChooseFrom, ChooseTo uint32
}

// Ways to publish a port.
const (
	PortIngress = "ingress" // every node answers
	PortHost    = "host"    // the node of each task answers
)

const portMax = 1<<16 - 1

// CheckEndpoint refuses invalid ports and endpoint modes. Errors: CodeInvalid, CodeTooLarge.
func CheckEndpoint(e Endpoint) error {
	switch tooMany := checkPortCount(e); {
	case !e.ModeKnown:
		return invalid("the endpoint mode is neither vip nor dnsrr")
	case tooMany != nil:
		return tooMany
	case len(e.Ports) > 0 && e.Network == NetworkHost:
		return warden.Hint(invalid("a service on the host network cannot publish ports"),
			"remove its published ports, or give it another network")
	case len(e.Ports) > 0 && e.Network != NetworkOwn:
		return warden.Hint(invalid("a service with network none cannot publish ports"), "remove its published ports, or give it another network")
	}
	type taken struct {
		protocol string
		port     uint32
	}
	seen := map[taken]bool{}
	for _, p := range e.Ports {
		at := taken{p.Protocol, p.Published}
		if e.ApplyVersion < warden.PortRangesVersion {
			p.ChooseFrom, p.ChooseTo = 0, 0
		}
		switch {
		case p.Protocol == "":
			return invalid("the protocol of a published port is neither tcp nor udp")
		case p.Mode == "":
			return invalid("the mode of a published port is neither ingress nor host")
		case p.Target == 0 || p.Target > portMax || p.Published > portMax:
			return invalid("a published port is out of range: target %d, published %d", p.Target, p.Published)
		case (p.ChooseFrom != 0 || p.ChooseTo != 0) && (p.ChooseFrom == 0 || p.ChooseFrom > p.ChooseTo || p.ChooseTo > portMax):
			return invalid("%d-%d is not a range of ports from 1 to %d", p.ChooseFrom, p.ChooseTo, portMax)
		case p.ChooseTo != 0 && p.Published != 0:
			return invalid("port %d/%s has both a published port and a range to choose one from", p.Target, p.Protocol)
		case p.Published != 0 && seen[at]:
			return invalid("port %d/%s is published twice", p.Published, p.Protocol)
		case p.Mode == PortIngress && e.AddressesAll:
			return warden.Hint(invalid("port %d/%s cannot be published in mode ingress: with endpoint mode dnsrr, the service has no virtual IP", p.Target, p.Protocol),
				"publish it with mode=host, or use --endpoint-mode vip")
		case p.Mode == PortHost && len(p.Zones) > 0:
			return invalid("port %d/%s cannot be published in other zones: with mode host, only the nodes of the tasks answer", p.Target, p.Protocol)
		case len(p.Zones) > warden.ZonesMax:
			return tooLarge("%d zones of a published port; the limit is %d", len(p.Zones), warden.ZonesMax)
		}
		for i, zone := range p.Zones {
			if slices.Contains(p.Zones[:i], zone) {
				return invalid("port %d/%s names zone %s twice", p.Target, p.Protocol, warden.Clip(zone))
			}
		}
		seen[at] = true
	}
	return nil
}

// aliasPattern matches a DNS name.
var aliasPattern = lazy.Regexp(`^\w([\w-]*\w)?(\.\w([\w-]*\w)?)*$`)

// TasksPrefix begins the name that gives the addresses of a service's tasks.
const TasksPrefix = "tasks."

func checkNetworks(s Spec) error {
	mode, in := s.Network, s.Networks
	capitals, letters := true, "a-z, A-Z"
	if s.Placement != nil && s.Placement.ApplyVersion < warden.CapitalsVersion {
		capitals, letters = false, "a-z"
	}
	switch {
	case mode != "" && mode != NetworkHost && mode != NetworkNone && mode != NetworkOwn:
		return invalid("the way to connect it is none of host, none and own")
	case len(in) > 0 && mode != NetworkOwn:
		return invalid("it cannot be in networks without a network namespace of its own")
	case len(in) > warden.TaskNetworksMax:
		return tooLarge("%d networks; the limit is %d", len(in), warden.TaskNetworksMax)
	}
	for i, a := range in {
		if slices.ContainsFunc(in[:i], func(o Attachment) bool { return o.Network == a.Network }) {
			return invalid("network %s is named twice", warden.Clip(a.Network))
		}
		if len(a.Aliases) > warden.AliasesMax {
			return tooLarge("%d aliases in network %s; the limit is %d", len(a.Aliases), warden.Clip(a.Network), warden.AliasesMax)
		}
		for j, alias := range a.Aliases {
			lower := strings.ToLower(alias)
			switch {
			case len(alias) > warden.HostnameMax || !aliasPattern().MatchString(alias) || !capitals && alias != lower:
				return warden.Hint(invalid("the alias %q is not a valid name", warden.Clip(alias)), "use "+letters+", 0-9, '_' and '-', in parts that are separated by dots")
			case strings.HasPrefix(lower, TasksPrefix):
				return invalid("the alias %q begins with %q, which is reserved for the addresses of tasks", warden.Clip(alias), TasksPrefix)
			case slices.Contains(a.Aliases[:j], alias):
				return invalid("the alias %q is given twice", warden.Clip(alias))
			case slices.ContainsFunc(a.Aliases[:j], func(other string) bool { return strings.EqualFold(other, alias) }):
				return warden.Hint(invalid("the alias %q differs from another alias only in case, which DNS ignores", warden.Clip(alias)), "leave out one of the two")
			}
		}
	}
	return nil
}
