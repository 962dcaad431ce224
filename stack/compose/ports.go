package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
)

// longPort expands [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL], where each port may be a range.
func longPort(c *checker, n *node) *node {
	if !n.scalar() {
		return n
	}
	wrong := func(why string) *node {
		c.fail(n, n.shown()+" "+why, "write [PUBLISHED:]TARGET[/udp], such as \"8080:80\" or \"7000-7009:7000-7009/udp\"")
		return nil
	}
	rest, protocol, _ := strings.Cut(n.text, "/")
	if protocol = cmp.Or(strings.ToLower(protocol), "tcp"); protocol != "tcp" && protocol != "udp" && protocol != "sctp" {
		return wrong("has an unknown protocol")
	}
	rest, targetText := cutLast(rest)
	address, publishedText := cutLast(rest)
	target, targets := parseRange(targetText)
	published, publisheds := parseRange(cmp.Or(publishedText, "0"))
	count := max(targets, publisheds)
	switch {
	case targets == 0 || publisheds == 0 || target == 0:
		return wrong("is not a port or a range of ports from 1 to 65535")
	case publishedText != "" && targets != publisheds && targets != 1:
		return wrong("has ranges of different lengths")
	case count > warden.PortsMax:
		c.fail(n, fmt.Sprintf("%s has more than the %d ports that a service may publish", n.shown(), warden.PortsMax),
			"publish fewer ports, or use the network host, from which a task reaches every task of its node")
		return nil
	case !c.spend(n, 5*count, 0):
		return nil
	}
	ports := make([]*node, count)
	for i := range ports {
		keys := map[string]*node{
			"mode": n.part(textNode, "ingress"), "protocol": n.part(textNode, protocol),
			"target": n.part(intNode, strconv.Itoa(target+min(i, targets-1))),
		}
		if publishedText != "" {
			keys["published"] = n.part(intNode, strconv.Itoa(published+i))
		}
		if ip := strings.Trim(address, "[]"); ip != "" && ip != "0.0.0.0" && ip != "::" {
			keys["host_ip"] = n.part(textNode, ip)
		}
		ports[i] = n.asMap(keys)
	}
	// The docker command sorts the targets of a range as texts.
	slices.SortStableFunc(ports, func(a, b *node) int { return strings.Compare(a.get("target").text, b.get("target").text) })
	return n.asList(ports...)
}

// checkPublished checks the published port of the long form. A range remains a text.
func (c *checker) checkPublished(n *node) bool {
	if n.kind != textNode || !strings.Contains(n.text, "-") {
		return c.checkScalar(between(0, 65535), n)
	}
	switch first, count := parseRange(n.text); {
	case first == 0:
		c.fail(n, n.shown()+" is not a range of ports from 1 to 65535", "write FIRST-LAST, such as \"8000-8010\"")
		return false
	case count == 1:
		n.kind, n.text = intNode, strconv.Itoa(first)
	default:
		n.text = fmt.Sprintf("%d-%d", first, first+count-1)
	}
	return true
}

// rangeText returns the range from which a port of the long form gets its number, or "".
func rangeText(port *node) string {
	if n := port.get("published"); n != nil && n.kind == textNode && !n.opaque {
		return n.text
	}
	return ""
}

// portRanges gives the ports their ranges, which Docker's spec has no field for. A port without a
// range in the files loses the one that it has in the cluster.
func (b *builder) portRanges(ports []*node) {
	b.extend(func(spec *api.ServiceSpec) {
		open := slices.DeleteFunc(slices.Clone(ports), func(n *node) bool { return n.get("published").int() != 0 })
		for _, p := range spec.Ports {
			p.ChooseFrom, p.ChooseTo = 0, 0
			i := slices.IndexFunc(open, func(n *node) bool {
				return uint32(n.get("target").int()) == p.Target && strings.EqualFold(cmp.Or(n.get("protocol").str(), "tcp"), p.Protocol.Word()) &&
					strings.EqualFold(cmp.Or(n.get("mode").str(), "ingress"), p.Mode.Word())
			})
			if p.Published != 0 || i < 0 {
				continue
			}
			if first, count := parseRange(rangeText(open[i])); count > 0 {
				p.ChooseFrom, p.ChooseTo = uint32(first), uint32(first+count-1)
			}
			open = slices.Delete(open, i, i+1)
		}
	})
}

// cutLast cuts s at its last colon. Without a colon, all of s is after.
func cutLast(s string) (before, after string) {
	i := strings.LastIndexByte(s, ':')
	return s[:max(i, 0)], s[i+1:]
}

// parseRange reads PORT or FIRST-LAST. The count is 0 for a text that is neither.
func parseRange(s string) (first, count int) {
	from, to, isRange := strings.Cut(s, "-")
	if !isRange {
		to = from
	}
	a, errA := strconv.ParseUint(from, 10, 16)
	b, errB := strconv.ParseUint(to, 10, 16)
	if errA != nil || errB != nil || b < a {
		return 0, 0
	}
	return int(a), int(b-a) + 1
}

// endpoint converts the ports, in the order of the docker command 28.
func (b *builder) endpoint() *swarm.EndpointSpec {
	spec := &swarm.EndpointSpec{Mode: swarm.ResolutionMode(strings.ToLower(b.field("EndpointSpec.Mode", "deploy", "endpoint_mode").str()))}
	ports := slices.Clone(b.field("EndpointSpec.Ports", "ports").list())
	slices.SortFunc(ports, func(x, y *node) int { return cmp.Compare(x.get("published").int(), y.get("published").int()) })
	b.portRanges(ports)
	for i, n := range ports {
		at := b.item("EndpointSpec.Ports", i, n)
		spec.Ports = append(spec.Ports, swarm.PortConfig{
			Protocol:      network.IPProtocol(b.from(at+".Protocol", n.get("protocol")).str()),
			TargetPort:    uint32(b.from(at+".TargetPort", n.get("target")).int()),
			PublishedPort: uint32(b.from(at+".PublishedPort", n.get("published")).int()),
			PublishMode:   swarm.PortConfigPublishMode(b.from(at+".PublishMode", n.get("mode")).str()),
		})
	}
	return spec
}
