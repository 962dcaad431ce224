package dockerspec

import (
	"github.com/moby/moby/api/types/network"

	"warden/api"
)

// ParseNetwork returns the request that creates the network.
func ParseNetwork(spec *network.CreateRequest, opt Options) (*api.CreateNetworkRequest, Findings) {
	return &api.CreateNetworkRequest{Name: spec.Name, Labels: spec.Labels}, nil
}
