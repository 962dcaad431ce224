package agent_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/agent"
	"warden/api"
)

// rule says what a guarded node does with a field that a manager sends.
type rule int

const (
	// signed: the node uses the value in the charter.
	signed rule = iota + 1
	// checked: the node takes the value only if the charter allows it.
	checked
	// obeyed: the manager decides. docs/secure/guarded-zones.md says what a manager gains by that.
	obeyed
	// ignored: the node does not use the value.
	ignored
)

// closedCalls lists the calls that a guarded node refuses. agent.GuardedCalls lists the others.
const closedCalls = "Exec Signal DeleteVolume Push"

// fieldRules has a rule for each field that reaches a guarded node. Before you add a field here,
// ask what a hostile manager could do with it.
var fieldRules = map[protoreflect.Name]map[rule]string{
	// Package daemon checks the role and the zone in the certificate.
	"JoinGrant":      {checked: "chain role zone", obeyed: "cluster_id node_id managers withdrawn approved", ignored: "lock operator"},
	"InstallRequest": {checked: "chain", obeyed: "managers", ignored: "role zone lock"},
	"ManagerList":    {obeyed: "managers index distrusted_issuers distrusted_keys root_cert old_roots"},
	"ManagerInfo":    {obeyed: "node_id address key_hashes"},
	"OldRoot":        {obeyed: "cert issuing_cert handover left_ns"},

	"DescribeRequest":     {obeyed: "time_ns needs_approval"},
	"WatchRequest":        {obeyed: "time_ns redial_spread_ns"},
	"RenewRequest":        {obeyed: "reason"},
	"EvictRequest":        {obeyed: "node_id index time_ns"},
	"LogsRequest":         {obeyed: "task_id follow tail since_ns", ignored: "reader"},
	"ImagesRequest":       {obeyed: "prune keep"},
	"CheckNetworkRequest": {obeyed: "task_id address"},
	"AttestRequest":       {obeyed: "nonce"},
	"CharterPart":         {checked: "entries specs"},
	"SignedEntry":         {checked: "body signatures"},

	"AssignmentSet": {signed: "host_network_forbidden task_policy", checked: "put_tasks put_secrets zone node_address",
		obeyed: "sequence complete remove_tasks remove_secrets managers offline_limit_ns"},
	"TaskPolicy":     {signed: "confinement capability_add capability_drop images bind_mounts setuid_allowed identity_dns", ignored: "exec_forbidden read_api"},
	"SecretMaterial": {checked: "data", obeyed: "secret_id version zones config"},
	"Task": {signed: "spec only_node", checked: "service_name address node_id",
		obeyed: "id meta service_id slot desired_state status refreshes login expected_volumes",
		ignored: "spec_version start_after_ns restarts running_ns attempts attempts_since_ns states moving_since_ns " +
			"node await_client of_run absent_since_ns bypassed"},
	"Meta":       {obeyed: "index", ignored: "version created_ns updated_ns"},
	"TaskStatus": {obeyed: "state ready", ignored: "message error exit_code time_ns reason_class refreshes health silent missing_volume exposed"},

	// Nodes do not place, count, restart or replace tasks, so they ignore the settings for that.
	"ServiceSpec":  {signed: "name task ports endpoint_mode mode placement update rollback", ignored: "labels replicas max_concurrent docker_fields run"},
	"Placement":    {signed: "replicas_max_per_node", ignored: "spreads affinities anti_affinities strategy"},
	"UpdatePolicy": {signed: "order", ignored: "parallelism delay_ns failure_action monitor_ns max_failure_ratio"},
	"PortConfig":   {signed: "protocol target published mode zones"},
	"TaskSpec": {signed: "image command env labels zone secrets resources stop_grace_ns force network container configs mounts health edition templates logs service_labels identity",
		ignored: "constraints restart restart_delay_ns restart_attempts_max restart_window_ns platforms"},
	"SecretReference":   {signed: "secret_name target uid gid mode on_change signal templated", checked: "version", obeyed: "secret_id"},
	"TaskNetwork":       {signed: "mode networks"},
	"NetworkAttachment": {signed: "network_name aliases", obeyed: "network_id"},
	"Resources":         {signed: "limit_nano_cpus limit_memory_bytes limit_pids", ignored: "reserve_nano_cpus reserve_memory_bytes generic"},
	"Container": {signed: "confinement read_only user groups capability_add capability_drop hostname workdir entrypoint tty stop_signal sysctls ulimits " +
		"dns_servers dns_searches dns_options hosts init no_new_privileges stdin report_exposed"},
	"Ulimit":      {signed: "name soft hard"},
	"HostEntry":   {signed: "name address"},
	"Mount":       {signed: "type source target read_only propagation non_recursive no_copy subpath labels tmpfs_size_bytes tmpfs_mode writable_below"},
	"HealthCheck": {signed: "test interval_ns timeout_ns retries start_period_ns start_interval_ns"},
	"LogLimits":   {signed: "file_bytes files"},

	"TaskIdentity":    {signed: "uid gid mode signal dns_names"},
	"IdentifyRequest": {obeyed: "sequence bundle signer_key_id ttl_ns time_ns svids"},
	"TaskSVID":        {obeyed: "task_id cert refusal"},

	// The network process filters these messages.
	"NetworkSet":      {checked: "settings scopes", obeyed: "index"},
	"NetworkSettings": {signed: "pools host_ports", checked: "zone address blocks", obeyed: "number epoch data_path_port"},
	"HostPort":        {signed: "protocol port"},
	"NetworkScope":    {checked: "id network put_peers put_services put_tasks", obeyed: "index whole dropped remove_peers remove_services remove_tasks"},
	"Network":         {signed: "internal subnet", checked: "name", obeyed: "id", ignored: "meta labels zones attachable options deployer_subnet"},
	"NetworkPeer":     {checked: "address blocks", obeyed: "node_id number ips keys said_ips zone"},
	"TunnelKey":       {obeyed: "epoch public_key port"},
	"ServiceEndpoint": {checked: "name aliases virtual_ip ports", obeyed: "service_id"},
	"TaskEndpoint":    {checked: "address hostname", obeyed: "task_id service_id ready silent checked slot stopping edition"},
}

func ruleOf(f protoreflect.FieldDescriptor) rule {
	for r, names := range fieldRules[f.Parent().Name()] {
		if slices.Contains(strings.Fields(names), string(f.Name())) {
			return r
		}
	}
	return 0
}

// TestEveryMessageHasARule walks each call that a node serves, the grant of a join, and a spec.
func TestEveryMessageHasARule(t *testing.T) {
	seen := map[protoreflect.Name]bool{}
	var walk func(protoreflect.MessageDescriptor)
	walk = func(m protoreflect.MessageDescriptor) {
		if m == nil || m.IsMapEntry() || seen[m.Name()] {
			return
		}
		seen[m.Name()] = true
		for i := range m.Fields().Len() {
			if f := m.Fields().Get(i); ruleOf(f) == 0 {
				t.Errorf("the field %s has no rule for guarded nodes", f.FullName())
			} else if ruleOf(f) != ignored {
				walk(f.Message())
			}
		}
	}
	for _, service := range []protoreflect.ServiceDescriptor{api.File_node_proto.Services().ByName("Session"), api.File_view_proto.Services().ByName("ZoneView")} {
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			open := slices.Contains(agent.GuardedCalls, "/"+string(service.FullName())+"/"+string(m.Name()))
			if open == slices.Contains(strings.Fields(closedCalls), string(m.Name())) {
				t.Errorf("the call %s must be either open or closed on guarded nodes", m.FullName())
			} else if open {
				walk(m.Input())
			}
		}
	}
	walk((&api.JoinGrant{}).ProtoReflect().Descriptor())
	walk((&api.ServiceSpec{}).ProtoReflect().Descriptor())
	for name := range fieldRules {
		if !seen[name] {
			t.Errorf("the message %s has rules, but reaches no node", name)
		}
	}
}

// TestOnlyTheListedFieldsOfATaskCount changes each field of an honest task in turn. If the field is
// signed or ignored, the node refuses the task or builds the same record as before.
func TestOnlyTheListedFieldsOfATaskCount(t *testing.T) {
	g := newGuarded(t)
	spec, _ := g.withSecret("web", "true")
	g.sendCharter()
	honest := taskOf(spec)
	want, err := g.Vet(honest)
	g.must(err)
	var walk func(path []protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor)
	walk = func(path []protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			if r := ruleOf(f); r == obeyed || r == checked {
				continue
			}
			here, claimed := append(slices.Clip(path), f), api.Clone(honest)
			if f.Message() != nil && !f.IsMap() {
				walk(here, f.Message())
				continue
			}
			alter(claimed.ProtoReflect(), here)
			if got, err := g.Vet(claimed); proto.Equal(claimed, honest) || err == nil && !proto.Equal(got, want) {
				t.Errorf("with another %s, the node's record is %v, want %v", f.FullName(), got, want)
			}
		}
	}
	walk(nil, honest.ProtoReflect().Descriptor())
}

// alter gives the field at the end of the path another value.
func alter(m protoreflect.Message, path []protoreflect.FieldDescriptor) {
	other := func(old protoreflect.Value) protoreflect.Value {
		switch v := old.Interface().(type) {
		case bool:
			return protoreflect.ValueOf(!v)
		case string:
			return protoreflect.ValueOf(v + "x")
		case int64:
			return protoreflect.ValueOf(v + 1)
		case uint32:
			return protoreflect.ValueOf(v + 1)
		case uint64:
			return protoreflect.ValueOf(v + 1)
		}
		return protoreflect.ValueOf(old.Enum() + 1)
	}
	switch f := path[0]; {
	case f.IsMap():
		all := m.Mutable(f).Map()
		all.Set(protoreflect.ValueOf("key").MapKey(), other(all.NewValue()))
	case f.IsList() && f.Message() == nil:
		all := m.Mutable(f).List()
		all.Append(other(all.NewElement()))
	case f.IsList():
		all := m.Mutable(f).List()
		if all.Len() == 0 {
			all.AppendMutable()
		}
		alter(all.Get(0).Message(), path[1:])
	case f.Message() != nil:
		alter(m.Mutable(f).Message(), path[1:])
	default:
		m.Set(f, other(m.Get(f)))
	}
}
