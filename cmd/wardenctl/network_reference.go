package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
)

// networkForm is the hint for a malformed --network.
const networkForm = "write NAME or name=NAME,alias=ALIAS; host, none and bridge cannot be combined with other networks"

// parseNetwork parses NAME or name=NAME[,alias=A]…. The words host, none and bridge give a mode and
// no network.
func parseNetwork(s string) (mode api.NetworkMode, network *api.NetworkAttachment, err error) {
	network = &api.NetworkAttachment{NetworkName: s}
	if strings.ContainsAny(s, "=,") {
		if network, err = parseLongNetwork(s); err != nil {
			return 0, nil, err
		}
	}
	name := network.GetNetworkName()
	switch name {
	case "host":
		mode = api.NetworkMode_NETWORK_MODE_HOST
	case "none":
		mode = api.NetworkMode_NETWORK_MODE_NONE
	case "bridge":
		mode = api.NetworkMode_NETWORK_MODE_OWN
	case "ingress":
		return 0, nil, errors.New("there is no network ingress: publish ports with --publish")
	default:
		if err := warden.CheckNameAnyCase("network", name); err != nil {
			return 0, nil, err
		}
		return api.NetworkMode_NETWORK_MODE_OWN, network, nil
	}
	if len(network.GetAliases()) > 0 {
		return 0, nil, fmt.Errorf("network %s takes no aliases", name)
	}
	return mode, nil, nil
}

func parseLongNetwork(s string) (*api.NetworkAttachment, error) {
	network := &api.NetworkAttachment{}
	for field := range strings.SplitSeq(s, ",") {
		key, value, ok := strings.Cut(field, "=")
		key = strings.ToLower(strings.TrimSpace(key))
		switch {
		case !ok || value == "":
			return nil, fmt.Errorf("%q is not KEY=VALUE", warden.Clip(field))
		case key == "name" && network.NetworkName != "":
			return nil, errors.New("name is given twice")
		case key == "name":
			network.NetworkName = value
		case key == "alias":
			if !slices.Contains(network.Aliases, value) {
				network.Aliases = append(network.Aliases, value)
			}
		case key == "ip", key == "ip6", key == "mac-address", key == "link-local-ip":
			return nil, fmt.Errorf("%s cannot be chosen: a task gets its address from its node", key)
		case key == "driver-opt", key == "gw-priority":
			return nil, fmt.Errorf("%s is not supported", key)
		default:
			return nil, fmt.Errorf("%q is not one of name, alias", warden.Clip(key))
		}
	}
	if network.NetworkName == "" {
		return nil, errors.New("name=NETWORK is missing")
	}
	return network, nil
}
