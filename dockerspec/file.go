package dockerspec

import (
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// ParseSecret returns the request that creates the secret.
func ParseSecret(spec *swarm.SecretSpec, opt Options) (*api.CreateSecretRequest, Findings) {
	return &api.CreateSecretRequest{Name: spec.Name, Labels: spec.Labels, Data: spec.Data}, nil
}

// ParseConfig returns the request that creates the config.
func ParseConfig(spec *swarm.ConfigSpec, opt Options) (*api.CreateSecretRequest, Findings) {
	return &api.CreateSecretRequest{Name: spec.Name, Labels: spec.Labels, Data: spec.Data}, nil
}
