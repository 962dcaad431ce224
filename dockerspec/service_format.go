package dockerspec

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
)

// FormatServiceSpec shows a spec. With defaults, it also shows the settings that have their default
// values, as Docker does for insertDefaults. The result has its own Labels, but shares other lists
// and maps with spec, so the caller must not change those.
//
// The result can differ in form from the spec that a client has posted. Resources, Placement and
// EndpointSpec are always present. Repeated variables, capabilities and ulimits appear once, and a
// variable without a value is missing. A task's spec lacks the fields that are only stored, the
// client's spellings, and the placement preferences.
func FormatServiceSpec(spec *api.ServiceSpec, defaults bool) swarm.ServiceSpec {
	f := serviceFormat{stored: spec.GetDockerFields(), defaults: defaults, job: spec.GetMode().Job()}
	labels := make(map[string]string, len(spec.GetLabels())+1)
	maps.Copy(labels, spec.GetLabels())
	// wardenctl can store these labels, but they would not tell the truth.
	maps.DeleteFunc(labels, func(key, _ string) bool { return key == ZoneLabel || slices.Contains(writerLabels, key) })
	maps.Copy(labels, f.writers(spec))
	// Ansible updates a service in every run if it finds a label that it has not sent.
	if zone := cmp.Or(spec.GetTask().GetZone(), warden.DefaultZone); zone != warden.DefaultZone || f.has(zonePath) {
		labels[ZoneLabel] = zone
	}
	return swarm.ServiceSpec{
		Annotations:    swarm.Annotations{Name: spec.GetName(), Labels: labels},
		TaskTemplate:   f.task(spec.GetTask(), spec.GetPlacement()),
		Mode:           formatMode(spec),
		UpdateConfig:   f.updateConfig(updateConfigPath, spec.GetUpdate()),
		RollbackConfig: f.updateConfig(rollbackConfigPath, spec.GetRollback()),
		EndpointSpec:   f.endpoint(spec),
	}
}

// FormatTaskSpec shows the spec of a task. A task's record lacks the settings that only its service
// has, such as placement preferences. The result shares lists and maps with spec, so the caller
// must not change those.
func FormatTaskSpec(spec *api.TaskSpec) swarm.TaskSpec { return serviceFormat{}.task(spec, nil) }

// serviceFormat holds what decides whether a field with its default value appears.
type serviceFormat struct {
	stored   map[string]string // docker_fields
	defaults bool
	job      bool
}

func (f serviceFormat) has(path string) bool { return f.stored[path] != "" }

// task always shows Resources and Placement, because the docker command always sends them and
// templates rely on that.
func (f serviceFormat) task(t *api.TaskSpec, placement *api.Placement) swarm.TaskSpec {
	return swarm.TaskSpec{
		ContainerSpec: f.container(t),
		Resources:     f.resources(t.GetResources()),
		RestartPolicy: f.restartPolicy(t),
		Placement:     f.placement(t, placement),
		Networks:      f.networks(t),
		LogDriver:     f.logDriver(t.GetLogs(), t.GetLogForward()),
		ForceUpdate:   t.GetForce(),
		Runtime:       swarm.RuntimeContainer,
	}
}
