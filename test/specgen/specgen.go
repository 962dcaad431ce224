// Package specgen draws specs of services for property tests. The specs leave out many fields and
// spell others in unusual ways, as a client may do.
package specgen

import (
	"pgregory.net/rapid"

	"warden"
	"warden/api"
)

// Spec draws a spec without a name that a manager of the apply version accepts once the spec is
// completed. The cluster must have the zone "pci", the secret "db", the config "conf" and the
// network "back", as far as the version knows them.
func Spec(t *rapid.T, version uint32) *api.ServiceSpec {
	task := &api.TaskSpec{
		Image:       oneOf(t, "image", warden.HostImage, "nginx", "local"),
		Command:     []string{"sleep", "9"},
		Zone:        oneOf(t, "zone", "", warden.DefaultZone, "pci"),
		Restart:     oneOf(t, "restart", 0, api.RestartCondition_RESTART_NONE),
		StopGraceNs: oneOf[int64](t, "grace", 0, 1e9),
		Resources:   oneOf(t, "resources", nil, &api.Resources{}, &api.Resources{ReserveNanoCpus: 1e6}),
		Constraints: oneOf(t, "constraints", nil, []string{"node.role == Worker", "node.hostname!=Db1", "node.platform.arch==X86_64"}),
		Platforms:   oneOf(t, "platforms", nil, &api.ImagePlatforms{}, &api.ImagePlatforms{Image: "local", Names: []string{"linux/arm64"}}),
	}
	file := func(name string) []*api.SecretReference {
		return oneOf(t, name, nil, []*api.SecretReference{{SecretName: name}}, []*api.SecretReference{{SecretName: name, Mode: 0o440, OnChange: api.OnChange_ON_CHANGE_RESTART}})
	}
	task.Secrets = file("db")
	spec := &api.ServiceSpec{Replicas: 1, Task: task, Placement: oneOf(t, "placement", nil, &api.Placement{}),
		Update: oneOf(t, "update", nil, &api.UpdatePolicy{}, &api.UpdatePolicy{Parallelism: 1})}
	if version >= warden.NetworksVersion {
		task.Network = oneOf(t, "network", nil, &api.TaskNetwork{}, &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN},
			&api.TaskNetwork{Networks: []*api.NetworkAttachment{{NetworkName: "back"}}})
		spec.Ports = oneOf(t, "ports", nil, nil, []*api.PortConfig{{Target: 80}})
	}
	if version >= warden.ContainersVersion {
		task.Configs = file("conf")
		task.Container = oneOf(t, "container", nil, &api.Container{}, &api.Container{Confinement: api.Confinement_CONFINEMENT_STRICT})
		spec.Mode = oneOf(t, "mode", 0, api.ServiceMode_SERVICE_MODE_REPLICATED, api.ServiceMode_SERVICE_MODE_REPLICATED_JOB)
		spec.Rollback = oneOf(t, "rollback", nil, &api.UpdatePolicy{Parallelism: 1, Order: api.UpdateOrder_UPDATE_ORDER_STOP_FIRST}, &api.UpdatePolicy{Parallelism: 2})
		spec.Placement = oneOf(t, "affinity", spec.Placement, &api.Placement{AntiAffinities: []string{" service == other "}})
		if len(task.Secrets) > 0 && rapid.Bool().Draw(t, "signal") {
			task.Secrets[0].OnChange, task.Secrets[0].Signal = api.OnChange_ON_CHANGE_SIGNAL, "hup"
		}
	}
	if version >= warden.IdentityVersion {
		task.Identity = oneOf(t, "identity", nil, &api.TaskIdentity{}, &api.TaskIdentity{Uid: new(uint32(0)), Mode: 0o440, Signal: "hup"})
	}
	if version >= warden.ReloadVersion && rapid.Bool().Draw(t, "reloads") {
		task.ReloadCommand = []string{"CMD-SHELL", "nginx -s reload"}
		task.Identity = &api.TaskIdentity{OnChange: oneOf(t, "way", 0, api.OnChange_ON_CHANGE_COMMAND, api.OnChange_ON_CHANGE_NONE)}
		if len(task.Configs) > 0 {
			task.Configs[0].OnChange = api.OnChange_ON_CHANGE_COMMAND
		}
	}
	if version >= warden.ExclusiveVersion {
		switch oneOf(t, "writers", "", "exclusive", "shared") {
		case "exclusive":
			task.Exclusive, task.LeaseNs = true, oneOf[int64](t, "lease", 0, 60e9)
		case "shared":
			spec.SharedWrites = true
		}
	}
	task.Env = oneOf(t, "env", nil, []string{"FORMAT={{.Name}}"}, []string{"NODE={{.Node.Hostname}}", `TIER={{ index .Service.Labels "tier" }}`})
	spec.Labels = oneOf(t, "labels", nil, map[string]string{"tier": "gold", "team": "web"})
	return spec
}

func oneOf[T any](t *rapid.T, label string, values ...T) T {
	return values[rapid.IntRange(0, len(values)-1).Draw(t, label)]
}
