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
		c.fail(n, fmt.Sprintf("%s has more than the %d ports that a service may publish", n.shown(), warden.PortsMax), "publish fewer ports, or use the network host")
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
