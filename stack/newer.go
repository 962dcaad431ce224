package stack

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
	"warden/stack/compose"
)

// refuseNewer reports the settings of a service that the cluster's apply version lacks, and returns
// whether there are any. An older manager would store such a setting without a word, and no node
// would honour it. The settings up to warden.IdentityVersion have been reported before.
func (p *planner) refuseNewer(s *serviceChange) bool {
	t, newer := s.spec.Task, fieldrule.Newer(s.spec, max(p.now.version, warden.IdentityVersion))
	for i, f := range newer {
		if slices.Contains(newer[:i], f) {
			continue
		}
		what, at, index := strings.ReplaceAll(string(f.Name()), "_", " "), "", 0
		switch f.Name() {
		case "log_forward":
			what, at = "the log driver", "task.log_forward"
		case "timeout_ns":
			what, at = "the job's time limit", "task.timeout_ns"
		case "reload_command":
			what, at = "the reload command", "task.reload_command"
		case "lease_ns":
			what = "the lease"
		case "on_change":
			what, at = "on_change of the identity", "task.identity"
		case "audiences":
			what, at = "the audiences of the identity", "task.identity"
		case "driver_options":
			what, at = "the network share and use a local volume", "task.mounts"
			index = slices.IndexFunc(t.Mounts, func(m *api.Mount) bool { return len(m.DriverOptions) > 0 })
		case "choose_from", "choose_to":
			what, at = "the range of published ports", "ports"
			index = slices.IndexFunc(s.spec.Ports, func(p *api.PortConfig) bool { return p.ChooseTo != 0 })
		case "tmpfs_uid", "tmpfs_gid":
			if p.opt.Guarded == nil { // Package dockerspec has refused them.
				continue
			}
			what, at = "the owner of a tmpfs", "task.mounts"
			index = slices.IndexFunc(t.Mounts, func(m *api.Mount) bool { return m.TmpfsUid != 0 || m.TmpfsGid != 0 })
		case "env":
			what, at = "the secret's environment variable", "task.secrets"
			index = slices.IndexFunc(t.Secrets, func(r *api.SecretReference) bool { return r.Env != "" })
		}
		p.refuseSetting(s, at, index, "older managers would ignore "+what)
	}
	return len(newer) > 0 || p.refuseNewOptions(s)
}

// refuseNewOptions reports the log driver and each mount if older managers would refuse one of its
// options, and returns whether it has reported any. Other fields are left to the managers' check.
func (p *planner) refuseNewOptions(s *serviceChange) (refused bool) {
	if p.now.version >= warden.NewOptionsVersion {
		return false
	}
	check := func(part *api.TaskSpec, at string, index int) {
		if option := part.NewOption(); option != "" {
			p.refuseSetting(s, at, index, "older managers do not support "+option)
			refused = true
		}
	}
	check(&api.TaskSpec{LogForward: s.spec.Task.LogForward}, "task.log_forward", 0)
	for i, m := range s.spec.Task.Mounts {
		check(&api.TaskSpec{Mounts: []*api.Mount{m}}, "task.mounts", i)
	}
	return refused
}

// refuseSetting calls needsUpgrade for a field of the service's spec, or for an entry of that
// field.
func (p *planner) refuseSetting(s *serviceChange, at string, index int, text string) {
	field, _ := s.dockerField(&api.StepFinding{Field: at, Index: uint32(max(0, index))})
	p.needsUpgrade(&s.declared.Origin, field, text)
}

// needsUpgrade reports a key of the file that the cluster can have once all managers are upgraded.
func (p *planner) needsUpgrade(at *compose.Origin, field, text string) {
	p.report(at, field, warden.CodeUnsupported, text, "upgrade all managers first: `wardenctl status` names the others")
}
