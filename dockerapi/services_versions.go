package dockerapi

import (
	"cmp"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/dockerspec"
)

// The minor numbers of the API versions that changed an endpoint.
const (
	clientsPinImages = 30
	listsHaveStatus  = 41
	logsHaveTypes    = 42
)

// wireSpec is the spec of a service as clients of all versions have it.
type wireSpec struct {
	swarm.ServiceSpec
	// Networks moved into TaskTemplate with API 1.25, but docker-py still posts this field.
	Networks []swarm.NetworkAttachmentConfig `json:",omitempty"`
}

// forVersion returns a service in the form of an API version.
func forVersion(s swarm.Service, minor int) any {
	if minor >= 25 {
		return &s
	}
	return &struct {
		swarm.Service
		Spec wireSpec
	}{s, wireSpec{s.Spec, s.Spec.TaskTemplate.Networks}}
}

// fromVersion returns a spec that a client of an API version has posted, in today's form. current
// is the spec that an update replaces, or nil.
//
// A client posts back only the fields that it knows. The newer fields therefore keep their values,
// or else `docker service scale` of an old client would, for example, undo --cap-drop.
func (w *wireSpec) fromVersion(minor int, current *api.ServiceSpec) *swarm.ServiceSpec {
	spec := &w.ServiceSpec
	task := &spec.TaskTemplate
	if len(task.Networks) == 0 || minor < 25 && len(w.Networks) > 0 {
		task.Networks = w.Networks
	}
	if current == nil || task.ContainerSpec == nil || minor >= 46 {
		return spec
	}
	had := dockerspec.FormatServiceSpec(current, false)
	c, old := task.ContainerSpec, had.TaskTemplate.ContainerSpec
	c.OomScoreAdj = cmp.Or(c.OomScoreAdj, old.OomScoreAdj)
	keepMountOptions(minor, c.Mounts, old.Mounts)
	if minor < 44 {
		if c.Healthcheck != nil && old.Healthcheck != nil {
			c.Healthcheck.StartInterval = cmp.Or(c.Healthcheck.StartInterval, old.Healthcheck.StartInterval)
		}
		if p := old.Privileges; p != nil {
			c.Privileges = cmp.Or(c.Privileges, &swarm.Privileges{})
			c.Privileges.Seccomp, c.Privileges.AppArmor = cmp.Or(c.Privileges.Seccomp, p.Seccomp), cmp.Or(c.Privileges.AppArmor, p.AppArmor)
			c.Privileges.NoNewPrivileges = c.Privileges.NoNewPrivileges || p.NoNewPrivileges
		}
	}
	if minor < 41 {
		c.CapabilityAdd, c.CapabilityDrop, c.Ulimits = orKept(c.CapabilityAdd, old.CapabilityAdd), orKept(c.CapabilityDrop, old.CapabilityDrop), orKept(c.Ulimits, old.Ulimits)
		if r := had.TaskTemplate.Resources; r != nil && r.Limits != nil && r.Limits.Pids != 0 {
			task.Resources = cmp.Or(task.Resources, &swarm.ResourceRequirements{})
			task.Resources.Limits = cmp.Or(task.Resources.Limits, &swarm.Limit{})
			task.Resources.Limits.Pids = cmp.Or(task.Resources.Limits.Pids, r.Limits.Pids)
		}
	}
	if minor < 40 {
		if c.Sysctls == nil {
			c.Sysctls = old.Sysctls
		}
		if p := had.TaskTemplate.Placement; p != nil && p.MaxReplicas != 0 {
			task.Placement = cmp.Or(task.Placement, &swarm.Placement{})
			task.Placement.MaxReplicas = cmp.Or(task.Placement.MaxReplicas, p.MaxReplicas)
		}
	}
	if minor < 37 {
		c.Init = cmp.Or(c.Init, old.Init)
	}
	if minor < 30 {
		c.Configs = orKept(c.Configs, old.Configs)
	}
	if minor < 28 {
		c.ReadOnly, c.StopSignal, spec.RollbackConfig = c.ReadOnly || old.ReadOnly, cmp.Or(c.StopSignal, old.StopSignal), cmp.Or(spec.RollbackConfig, had.RollbackConfig)
	}
	if minor < 25 {
		c.Secrets, c.Hosts, c.Groups = orKept(c.Secrets, old.Secrets), orKept(c.Hosts, old.Hosts), orKept(c.Groups, old.Groups)
		c.Healthcheck, c.DNSConfig, c.Hostname, c.TTY = cmp.Or(c.Healthcheck, old.Healthcheck), cmp.Or(c.DNSConfig, old.DNSConfig), cmp.Or(c.Hostname, old.Hostname), c.TTY || old.TTY
		task.ForceUpdate = cmp.Or(task.ForceUpdate, had.TaskTemplate.ForceUpdate)
	}
	return spec
}

// keepMountOptions gives each posted mount that the service already has the options that the
// client's API version lacks. Without its Subpath, for example, a task would get the whole volume.
func keepMountOptions(minor int, posted, had []mount.Mount) {
	byTarget := make(map[string]mount.Mount, len(had))
	for _, m := range had {
		byTarget[m.Target] = m
	}
	for i := range posted {
		m, old := &posted[i], byTarget[posted[i].Target]
		if m.Type != old.Type || m.Source != old.Source {
			continue
		}
		if o := old.VolumeOptions; o != nil && minor < 45 {
			m.VolumeOptions = cmp.Or(m.VolumeOptions, &mount.VolumeOptions{})
			m.VolumeOptions.Subpath = cmp.Or(m.VolumeOptions.Subpath, o.Subpath)
		}
		if o := old.BindOptions; o != nil && minor < 44 {
			m.BindOptions = cmp.Or(m.BindOptions, &mount.BindOptions{})
			b := m.BindOptions
			b.NonRecursive = b.NonRecursive || minor < 40 && o.NonRecursive
			b.CreateMountpoint = b.CreateMountpoint || minor < 42 && o.CreateMountpoint
			if !b.ReadOnlyNonRecursive && !b.ReadOnlyForceRecursive {
				b.ReadOnlyNonRecursive, b.ReadOnlyForceRecursive = o.ReadOnlyNonRecursive, o.ReadOnlyForceRecursive
			}
		}
	}
}

// orKept returns the posted list, or the kept one if the client has not posted the field.
func orKept[T any](posted, kept []T) []T {
	if posted == nil {
		return kept
	}
	return posted
}
