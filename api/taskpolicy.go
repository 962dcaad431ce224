package api

import "warden/taskspec"

// Values converts the policy to the type that package taskspec uses.
func (p *TaskPolicy) Values() taskspec.Policy {
	return taskspec.Policy{Strict: p.GetConfinement() == Confinement_CONFINEMENT_STRICT, CapabilityAdd: p.GetCapabilityAdd(), CapabilityDrop: p.GetCapabilityDrop(), Images: p.GetImages(), BindMounts: p.GetBindMounts()}
}

// Check returns a CodeWrongZone error if the zone's policy does not allow spec. had is the
// service's current task spec, or nil for a new service.
func (p *TaskPolicy) Check(spec, had *TaskSpec) error {
	now := spec.program()
	if had == nil || had.GetZone() != spec.GetZone() {
		return p.Values().Check(spec.GetZone(), now, nil)
	}
	return p.Values().Check(spec.GetZone(), now, new(had.program()))
}

// program returns the parts of the spec that a TaskPolicy checks.
func (s *TaskSpec) program() taskspec.Program {
	return taskspec.Program{Image: s.GetImage(), Container: s.container(), Mounts: s.mounts()}
}
