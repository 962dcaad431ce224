package state

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
)

// The parts of each kind of object whose names an audit record lists if they changed. The lists are
// written out, so that a build that knows more fields writes the same record. The facts of the
// other kinds cover all that can change in them.
var (
	clusterParts = partsOf(&api.Cluster{}, `root_cert issuing_cert sealed_root_key sealed_issuing_key issuing_generation leaf_ttl_ns autolock auto_unlock
		shares_required shares_dropped_ns
		unlock_recipient keyset apply_version rotated_index distrusted_issuers lock_generation dek_generation recovered_generation address_pools
		address_mask_length tunnel_epoch data_path_port placement_strategy old_issuers root_place root_kms sealed_root_kms sealed_next_key
		issuing_csr issuing_exposed cross_cert distrusted_keys old_roots old_root_keys root_rotation root_chain root_crl cross_crl
		audit_retention_ns sealed_audit_key audit_keys audit_epoch api_ca_cert sealed_api_ca_key trust_domain identity_ttl_ns workload_ca
		heartbeat_ns brake_released_ns`)
	nodeParts = partsOf(&api.Node{}, `hostname role desired_role zone next_zone availability labels description address ip added_ips key_hash
		next_key_hash leaf issued network was_manager approved_ns`)
	containerParts = partsOf(&api.Container{}, `confinement read_only user groups capability_add capability_drop hostname workdir entrypoint tty
		stop_signal sysctls ulimits dns_servers dns_searches dns_options hosts init no_new_privileges stdin report_exposed`)
	secretParts  = partsOf(&api.Secret{}, `labels zones current_version login template_driver recipe guarded`)
	versionParts = partsOf(&api.SecretVersion{}, `ciphertext wrapped_key keyset_generation`)
	networkParts = partsOf(&api.Network{}, `labels zones`)
	volumeParts  = partsOf(&api.Volume{}, `labels service_name slot zone removing`)
)

type parts []protoreflect.FieldDescriptor

// partsOf panics if the message lacks one of the fields.
func partsOf(m proto.Message, names string) (list parts) {
	for name := range strings.FieldsSeq(names) {
		field := m.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(name))
		if field == nil {
			panic("the audit log names the unknown field " + name)
		}
		list = append(list, field)
	}
	return list
}

// changed appends the names of the parts in which old and next differ.
func (list parts) changed(names []string, old, next proto.Message) []string {
	if old == next {
		return names
	}
	a, b := old.ProtoReflect(), next.ProtoReflect()
	for _, field := range list {
		if (a.Has(field) || b.Has(field)) && !a.Get(field).Equal(b.Get(field)) {
			names = append(names, strings.TrimSuffix(string(field.Name()), "_ns"))
		}
	}
	return names
}

// partVersions holds the first apply version in which audit records name a part, for the parts that
// the first version of the audit log lacks.
var partVersions = map[string]uint32{
	"trust_domain": warden.IdentityVersion, "identity_ttl": warden.IdentityVersion, "workload_ca": warden.IdentityVersion,
	"heartbeat": warden.SilenceVersion, "brake_released": warden.SilenceVersion,
	"recipe":        warden.GenerateVersion,
	"guarded":       warden.GuardVersion,
	"auto_unlock":   warden.AutoUnlockVersion,
	"docker_fields": warden.DockerFieldsVersion, "no_new_privileges": warden.NoNewPrivilegesVersion,
	"api_ca_cert": warden.DockerTLSVersion, "sealed_api_ca_key": warden.DockerTLSVersion,
	"run": warden.RunVersion, "stdin": warden.RunVersion, "report_exposed": warden.RunVersion,
	"identity": warden.IdentityVersion,

	"shares_required": warden.SharesRequiredVersion, "shares_dropped": warden.SharesRequiredVersion,
}

// knownParts removes the names that a manager of the apply version would not write.
func knownParts(names []string, version uint32) []string {
	return slices.DeleteFunc(names, func(name string) bool { return version < partVersions[name] })
}

// changedParts returns the names of the parts in which two versions of an object differ.
func changedParts(old, next Record) []string {
	switch next := next.(type) {
	case *api.Cluster:
		return clusterParts.changed(nil, old, next)
	case *api.Node:
		return nodeParts.changed(nil, old, next)
	case *api.Service:
		return changedSpec(as[*api.Service](old).GetSpec(), next.GetSpec())
	case *api.Secret:
		return secretParts.changed(nil, old, next)
	case *api.SecretVersion:
		return versionParts.changed(nil, old, next)
	case *api.Network:
		return networkParts.changed(nil, old, next)
	case *api.Volume:
		return volumeParts.changed(nil, old, next)
	}
	return nil
}

// changedSpec returns the names of the parts in which two specs of a service differ. Services
// change more often than other objects, so the function avoids reflection.
func changedSpec(old, next *api.ServiceSpec) (names []string) {
	if old == next {
		return nil
	}
	a, b := old.GetTask(), next.GetTask()
	for _, part := range [...]struct {
		name string
		same bool
	}{
		{"name", old.GetName() == next.GetName()},
		{"labels", maps.Equal(old.GetLabels(), next.GetLabels())},
		{"replicas", old.GetReplicas() == next.GetReplicas()},
		{"update", same(old.GetUpdate(), next.GetUpdate())},
		{"rollback", same(old.GetRollback(), next.GetRollback())},
		{"ports", slices.EqualFunc(old.GetPorts(), next.GetPorts(), same)},
		{"endpoint_mode", old.GetEndpointMode() == next.GetEndpointMode()},
		{"mode", old.GetMode() == next.GetMode()},
		{"max_concurrent", old.GetMaxConcurrent() == next.GetMaxConcurrent()},
		{"placement", same(old.GetPlacement(), next.GetPlacement())},
		{"docker_fields", maps.Equal(old.GetDockerFields(), next.GetDockerFields())},
		{"run", same(old.GetRun(), next.GetRun())},
		{"image", a.GetImage() == b.GetImage()},
		{"command", slices.Equal(a.GetCommand(), b.GetCommand())},
		{"env", slices.Equal(a.GetEnv(), b.GetEnv())},
		{"zone", a.GetZone() == b.GetZone()},
		{"constraints", slices.Equal(a.GetConstraints(), b.GetConstraints())},
		{"secrets", slices.EqualFunc(a.GetSecrets(), b.GetSecrets(), same)},
		{"configs", slices.EqualFunc(a.GetConfigs(), b.GetConfigs(), same)},
		{"resources", same(a.GetResources(), b.GetResources())},
		{"restart", a.GetRestart() == b.GetRestart()},
		{"stop_grace", a.GetStopGraceNs() == b.GetStopGraceNs()},
		{"restart_delay", a.GetRestartDelayNs() == b.GetRestartDelayNs()},
		{"restart_attempts_max", a.GetRestartAttemptsMax() == b.GetRestartAttemptsMax()},
		{"restart_window", a.GetRestartWindowNs() == b.GetRestartWindowNs()},
		{"force", a.GetForce() == b.GetForce()},
		{"network", same(a.GetNetwork(), b.GetNetwork())},
		{"mounts", slices.EqualFunc(a.GetMounts(), b.GetMounts(), same)},
		{"health", same(a.GetHealth(), b.GetHealth())},
		{"platforms", same(a.GetPlatforms(), b.GetPlatforms())},
		{"edition", a.GetEdition() == b.GetEdition()},
		{"templates", a.GetTemplates() == b.GetTemplates()},
		{"logs", same(a.GetLogs(), b.GetLogs())},
		{"identity", same(a.GetIdentity(), b.GetIdentity())},
		{"container_labels", maps.Equal(a.GetLabels(), b.GetLabels())},
	} {
		if !part.same {
			names = append(names, part.name)
		}
	}
	if same(a.GetContainer(), b.GetContainer()) {
		return names
	}
	return containerParts.changed(names, a.GetContainer(), b.GetContainer())
}

func same[M interface {
	comparable
	proto.Message
}](a, b M) bool {
	return a == b || proto.Equal(a, b)
}
