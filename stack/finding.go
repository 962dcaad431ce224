package stack

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/lazy"
	"warden/internal/state/fieldrule"
	"warden/stack/compose"
)

// This file translates the managers' findings into the terms of a stack file.

// attempt matches the beginning of a manager's error, which only repeats the object's name.
var attempt = lazy.Regexp(`^(creating|updating|changing|rotating|removing) (service|network|secret|config) \S+: `)

func reason(f *api.StepFinding) string { return attempt().ReplaceAllString(f.Text, "") }

// flagsAsKeys rewrites the flags of `wardenctl service create` that the managers' hints name.
var flagsAsKeys = strings.NewReplacer(
	"create the service with a --zone", "give the service a zone", "update the service with a --zone", "give the service a zone",
	"add --network NAME or --publish; or --network bridge, if the service needs only the outside world", "put the service into another network",
	"--publish", "the ports", "--subnet", "the subnet", "--health-cmd", "healthcheck.test", "--dns", "the key dns", "--cap-drop", "cap_drop:",
	"--endpoint-mode", "deploy.endpoint_mode:", "--confinement", "x-warden.confinement:", "--template-driver", "template_driver:",
	"--reload-cmd", "x-warden.reload_command",
	"--identity-dns", "x-warden.identity_dns", "--audience", "x-warden.identity_audiences",
	"create the service with --mode", "set deploy.mode to",
	"--job-timeout", "job_timeout", "--makes-timeout", "makes_timeout", "--makes", "makes", "--every", "every",
	"--schedule", "schedule", "--time-zone", "time_zone", "--rotate-every", "rotate_every",
	"give the service --secret source=NAME,target=TARGET", "list it in the service's secrets, with this target",
	"give the service --config source=NAME,target=TARGET", "list it in the service's configs, with this target",
	"name a secret that does not exist yet, and Warden creates it", "declare another secret for the job, without further keys")

// advice returns a manager's hint in the words of a stack file. Quoted commands stay as they are.
func advice(hint string) string {
	parts := strings.Split(hint, "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = flagsAsKeys.Replace(parts[i])
	}
	return strings.Join(parts, "`")
}

const containerFields = "TaskTemplate.ContainerSpec."

// dockerFields maps the fields that the managers name to those of Docker's spec. It has only the
// fields whose rule in api/objects.proto lacks the word "docker=".
var dockerFields = map[string]string{
	"update": "UpdateConfig", "rollback": "RollbackConfig", "task.network": "TaskTemplate.Networks",
	"task.image": imageField, "task.identity": compose.IdentityField, "task.reload_command": compose.ReloadField,
	"task.makes": compose.MakesField, "schedule": compose.ScheduleField, "task.timeout_ns": compose.TimeoutField,
}

// dockerField returns the field of the declared spec that a finding is about, and the object that
// this field refers to, if any. The two specs may order their lists differently.
func (s *serviceChange) dockerField(f *api.StepFinding) (field string, uses key) {
	t, declared, i := s.spec.Task, &s.declared.Spec, int(f.Index)
	container := declared.TaskTemplate.ContainerSpec
	entry := func(list string, i int) string {
		if i < 0 {
			return list
		}
		return fmt.Sprintf("%s[%d]", list, i)
	}
	switch networks := t.GetNetwork().GetNetworks(); {
	case container == nil:
	case f.Field == "" && declared.Labels[dockerspec.ZoneLabel] != "" && (f.Code == string(warden.CodeNotFound) || f.Code == string(warden.CodeDenied)):
		// Only a missing or forbidden zone has no field.
		return "Labels." + dockerspec.ZoneLabel, key{}
	case f.Field == "task.constraints":
		return entry("TaskTemplate.Placement.Constraints", i), key{}
	case f.Field == "ports" && i < len(s.spec.Ports) && declared.EndpointSpec != nil:
		want := s.spec.Ports[i]
		return entry("EndpointSpec.Ports", slices.IndexFunc(declared.EndpointSpec.Ports, func(p swarm.PortConfig) bool {
			return p.TargetPort == want.Target && p.PublishedPort == want.Published && (p.Protocol == "udp") == (want.Protocol == api.Protocol_PROTOCOL_UDP)
		})), key{}
	case f.Field == "task.mounts" && i < len(t.Mounts):
		return entry(containerFields+"Mounts", slices.IndexFunc(container.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == t.Mounts[i].Target })), key{}
	case f.Field == "task.secrets" && i < len(t.Secrets):
		uses = key{api.Kind_KIND_SECRET, t.Secrets[i].SecretName}
		return entry(containerFields+"Secrets", slices.IndexFunc(container.Secrets, func(r *swarm.SecretReference) bool { return r.SecretName == uses.name })), uses
	case f.Field == "task.configs" && i < len(t.Configs):
		uses = key{api.Kind_KIND_CONFIG, t.Configs[i].SecretName}
		return entry(containerFields+"Configs", slices.IndexFunc(container.Configs, func(r *swarm.ConfigReference) bool { return r.ConfigName == uses.name })), uses
	case f.Field == "task.network.networks" && i < len(networks):
		uses = networkKey(networks[i])
		return entry("TaskTemplate.Networks", slices.IndexFunc(declared.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == uses.name })), uses
	}
	for path, docker := range fieldrule.DockerFields(s.spec) {
		if path == f.Field {
			return docker, key{}
		}
	}
	return dockerFields[f.Field], key{}
}

// withHostHint rewords, in place, the refusal of `image: host` for the author of a stack file.
func withHostHint(found dockerspec.Findings, v *compose.Service) dockerspec.Findings {
	for i, f := range found {
		if f.Refusal && f.Field == imageField && v.Spec.TaskTemplate.ContainerSpec.Image == warden.HostImage+":latest" {
			found[i].Text = `the image "host" would be an image of Docker Hub, and not a program of the node`
			found[i].Hint = "to run a program of the node, set x-warden.host_program: add `x-warden: {host_program: true}` to the service"
		}
	}
	return found
}
