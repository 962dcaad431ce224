package state

import (
	"maps"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
)

// The parts of each kind of object whose names an audit record lists if they changed. The lists are
// written out, so that a build that knows more fields writes the same record. The facts of the
// other kinds cover all that can change in them.
var (
	clusterParts = partsOf(&api.Cluster{}, `root_cert issuing_cert sealed_root_key sealed_issuing_key issuing_generation leaf_ttl_ns autolock
		unlock_recipient keyset apply_version rotated_index distrusted_issuers lock_generation dek_generation recovered_generation address_pools
		address_mask_length tunnel_epoch data_path_port placement_strategy old_issuers root_place root_kms sealed_root_kms sealed_next_key
		issuing_csr issuing_exposed cross_cert distrusted_keys old_roots old_root_keys root_rotation root_chain root_crl cross_crl
		audit_retention_ns sealed_audit_key audit_keys audit_epoch`)
	nodeParts = partsOf(&api.Node{}, `hostname role desired_role zone next_zone availability labels description address ip added_ips key_hash
		next_key_hash leaf issued network was_manager approved_ns`)
	serviceParts = partsOf(&api.ServiceSpec{}, `name labels replicas update rollback ports endpoint_mode mode max_concurrent placement`)
	taskParts    = partsOf(&api.TaskSpec{}, `image command env zone constraints secrets configs resources restart stop_grace_ns restart_delay_ns
		restart_attempts_max restart_window_ns force network mounts health platforms edition templates logs`)
	containerParts = partsOf(&api.Container{}, `confinement read_only user groups capability_add capability_drop hostname workdir entrypoint tty
		stop_signal sysctls ulimits dns_servers dns_searches dns_options hosts init`)
	secretParts  = partsOf(&api.Secret{}, `labels zones current_version login template_driver`)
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

// changedParts returns the names of the parts in which two versions of an object differ.
func changedParts(old, next Record) []string {
	switch next := next.(type) {
	case *api.Cluster:
		return clusterParts.changed(nil, old, next)
	case *api.Node:
		return nodeParts.changed(nil, old, next)
	case *api.Service:
		was, is := as[*api.Service](old).GetSpec(), next.GetSpec()
		names := serviceParts.changed(nil, was, is)
		if proto.Equal(was.GetTask(), is.GetTask()) {
			return names
		}
		names = taskParts.changed(names, was.GetTask(), is.GetTask())
		if !maps.Equal(was.GetTask().GetLabels(), is.GetTask().GetLabels()) {
			names = append(names, "container_labels")
		}
		return containerParts.changed(names, was.GetTask().GetContainer(), is.GetTask().GetContainer())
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
