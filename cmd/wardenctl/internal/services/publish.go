package services

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
)

// publishForm is the hint for a malformed --publish.
const publishForm = "write [PUBLISHED:]TARGET[/udp], such as 80:8080, or published=80,target=8080,protocol=tcp,mode=ingress,zone=NAME; " +
	"only target is required"

// parsePublish parses [PUBLISHED:]TARGET[/PROTOCOL], where both ports may be ranges, or the long
// form target=N[,published=N][,protocol=P][,mode=M] [,zone=NAME]…. Without a published port the
// cluster chooses one.
func parsePublish(s string) ([]*api.PortConfig, error) {
	if strings.ContainsAny(s, "\r\n") {
		return nil, fmt.Errorf("%q has a line break", warden.Clip(s))
	}
	if strings.Contains(s, "=") {
		return parseLongPublish(s)
	}
	ports, word, named := strings.Cut(s, "/")
	protocol := api.Protocol_PROTOCOL_TCP
	if named {
		var err error
		if protocol, err = opt.ParseProtocol(word); err != nil {
			return nil, err
		}
	}
	published, target, both := "", ports, false
	if i := strings.LastIndex(ports, ":"); i >= 0 {
		published, target, both = ports[:i], ports[i+1:], true
	}
	if i := strings.LastIndex(published, ":"); i >= 0 {
		address, err := netip.ParseAddr(strings.Trim(published[:i], "[]"))
		if err != nil {
			return nil, fmt.Errorf("%q is not [PUBLISHED:]TARGET[/PROTOCOL]", warden.Clip(s))
		}
		if address != netip.IPv4Unspecified() {
			return nil, errHostAddress
		}
		published = published[i+1:]
	}
	if both && published == "" {
		return nil, fmt.Errorf("%q names no published port", warden.Clip(s))
	}
	return pairPorts(published, target, &api.PortConfig{Protocol: protocol, Mode: api.PublishMode_PUBLISH_INGRESS})
}

var errHostAddress = errors.New("a published port answers on all addresses of a node; you cannot choose one")

// parseLongPublish parses the fields of the long form.
func parseLongPublish(s string) ([]*api.PortConfig, error) {
	port := &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Mode: api.PublishMode_PUBLISH_INGRESS}
	given := map[string]string{}
	for field := range strings.SplitSeq(s, ",") {
		key, value, ok := strings.Cut(field, "=")
		key = strings.ToLower(strings.TrimSpace(key))
		if !ok || value == "" {
			return nil, fmt.Errorf("%q is not KEY=VALUE", warden.Clip(field))
		}
		if _, twice := given[key]; twice && key != "zone" {
			return nil, fmt.Errorf("%s is given twice", warden.Clip(key))
		}
		given[key] = value
		var err error
		switch key {
		case "published", "target":
		case "protocol":
			port.Protocol, err = opt.ParseProtocol(value)
		case "mode":
			port.Mode, err = parsePublishMode(value)
		case "zone":
			if !slices.Contains(port.Zones, value) {
				port.Zones = append(port.Zones, value)
			}
		case "host_ip":
			err = errHostAddress
		default:
			err = fmt.Errorf("%q is not one of published, target, protocol, mode, zone", warden.Clip(key))
		}
		if err != nil {
			return nil, err
		}
	}
	if given["target"] == "" {
		return nil, errors.New("target=PORT is missing")
	}
	slices.Sort(port.Zones)
	return pairPorts(given["published"], given["target"], port)
}

// pairPorts returns a copy of like for each published port. Two ranges are paired in order. Several
// published ports may also share one target.
func pairPorts(published, target string, like *api.PortConfig) ([]*api.PortConfig, error) {
	first, last, err := opt.ParsePortRange(target)
	if err != nil {
		return nil, err
	}
	from, to := uint32(0), last-first // the cluster chooses the published ports
	if published != "" {
		if from, to, err = opt.ParsePortRange(published); err != nil {
			return nil, err
		}
		if last != first && last-first != to-from {
			return nil, fmt.Errorf("the range %s has %d ports, but %s has %d", published, to-from+1, target, last-first+1)
		}
	}
	var ports []*api.PortConfig
	for i := range to - from + 1 {
		p := api.Clone(like)
		if p.Target = first; last != first {
			p.Target += i
		}
		if published != "" {
			p.Published = from + i
		}
		ports = append(ports, p)
	}
	return ports, nil
}

func parsePublishMode(s string) (api.PublishMode, error) {
	switch strings.ToLower(s) {
	case "ingress":
		return api.PublishMode_PUBLISH_INGRESS, nil
	case "host":
		return api.PublishMode_PUBLISH_HOST, nil
	}
	return 0, fmt.Errorf("%q is not a mode: want ingress or host", warden.Clip(s))
}

// parsePorts parses the values of several flags. It refuses a published port that is used twice.
func parsePorts(texts []string) ([]*api.PortConfig, error) {
	var all []*api.PortConfig
	taken := map[string]string{}
	for _, text := range texts {
		ports, err := parsePublish(text)
		if err != nil {
			return nil, err
		}
		for _, p := range ports {
			at := fmt.Sprintf("%d/%s", cmp.Or(p.GetPublished(), p.GetTarget()), p.GetProtocol().Word())
			if p.GetPublished() == 0 {
				at += " without a published port"
			}
			if taken[at] != "" {
				return nil, fmt.Errorf("port %s is published twice", at)
			}
			taken[at] = text
		}
		all = append(all, ports...)
	}
	return all, nil
}
