package api

import "warden/taskspec"

// Values returns what package taskspec knows of the policy.
func (p *TaskPolicy) Values() taskspec.Policy {
	return taskspec.Policy{Strict: p.GetConfinement() == Confinement_CONFINEMENT_STRICT, CapabilityAdd: p.GetCapabilityAdd(), CapabilityDrop: p.GetCapabilityDrop(), Images: p.GetImages(), BindMounts: p.GetBindMounts()}
}

// Check refuses a task that the policy of its zone does not allow. had is the spec that its service has already, nil for a new one. Errors:
// CodeWrongZone.
func (p *TaskPolicy) Check(spec, had *TaskSpec) error {
	now := spec.program()
	if had == nil || had.GetZone() != spec.GetZone() {
		return p.Values().Check(spec.GetZone(), now, nil)
	}
	return p.Values().Check(spec.GetZone(), now, new(had.program()))
}

// program has what a policy judges.
func (s *TaskSpec) program() taskspec.Program {
	return taskspec.Program{Image: s.GetImage(), Container: s.GetContainer().values(), Mounts: s.mounts()}
}
