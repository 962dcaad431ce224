package dockerspec

import (
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// ParseService returns the spec that a client asks for. The caller must pass the result to
// servicespec.Complete, and must not use it if a finding is a refusal.
//
// For an update, current is the stored spec, and otherwise nil. The result keeps all settings of
// current that Docker has no field for.
func ParseService(spec *swarm.ServiceSpec, current *api.ServiceSpec, opt Options) (*api.ServiceSpec, Findings) {
	return &api.ServiceSpec{Name: spec.Name}, nil
}

// FormatServiceSpec shows a spec. With defaults, it also shows the settings that have their default
// values.
func FormatServiceSpec(spec *api.ServiceSpec, defaults bool) swarm.ServiceSpec {
	return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: spec.GetName()}}
}

// FormatTaskSpec shows the spec of a task.
func FormatTaskSpec(spec *api.TaskSpec) swarm.TaskSpec {
	return swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: spec.GetImage()}}
}
