package opt

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"warden"
	"warden/api"
)

const portMax = 65535

// ParsePortRange parses PORT or FIRST-LAST.
func ParsePortRange(s string) (first, last uint32, err error) {
	begin, end, ranges := strings.Cut(s, "-")
	if first, err = parsePort(begin); err != nil || !ranges {
		return first, first, err
	}
	if last, err = parsePort(end); err == nil && last < first {
		err = fmt.Errorf("the range %s ends before it begins", s)
	}
	return first, last, err
}

func parsePort(s string) (uint32, error) {
	n, err := strconv.ParseUint(s, 10, 32)
	if strings.Trim(s, "0123456789") == "" && s != "" && (err != nil || n == 0 || n > portMax) {
		return 0, fmt.Errorf("port %s is not between 1 and %d", warden.Clip(s), portMax)
	}
	if err != nil {
		return 0, fmt.Errorf("%q is not a port", warden.Clip(s))
	}
	return uint32(n), nil
}

func ParseProtocol(s string) (api.Protocol, error) {
	switch strings.ToLower(s) {
	case "tcp":
		return api.Protocol_PROTOCOL_TCP, nil
	case "udp":
		return api.Protocol_PROTOCOL_UDP, nil
	case "sctp":
		return 0, errors.New("SCTP cannot be published: want tcp or udp")
	}
	return 0, fmt.Errorf("%q is not a protocol: want tcp or udp", warden.Clip(s))
}

// ParseHostPort parses PORT[/PROTOCOL], a port of a node itself.
func ParseHostPort(s string) (*api.HostPort, error) {
	number, word, named := strings.Cut(s, "/")
	port := &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP}
	var err error
	if named {
		if port.Protocol, err = ParseProtocol(word); err != nil {
			return nil, err
		}
	}
	port.Port, err = parsePort(number)
	return port, err
}
