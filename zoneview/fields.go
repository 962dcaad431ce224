package zoneview

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
)

// fields classes each field of the messages that a view can hold. Only the shown fields are copied,
// so a new field stays out of the view. TestEveryFieldIsClassed fails until it is listed.
//
// A field is hidden if it may hold a password, quote a task's output, name another zone, or tell an
// intruder in a proxy more than a proxy needs.
var fields = map[protoreflect.Name]struct{ shown, hidden string }{
	"Meta": {shown: "version index created_ns updated_ns"},

	"Service":      {"id meta spec spec_version update_status virtual_ips ports nodes", "author previous lost_volumes volumes_held"},
	"ServiceSpec":  {"name labels replicas task update ports endpoint_mode rollback mode max_concurrent placement run", "docker_fields"},
	"Run":          {"stopped auto_remove", "await_client"},
	"UpdatePolicy": {shown: "parallelism delay_ns failure_action monitor_ns max_failure_ratio order"},
	"UpdateStatus": {"state index started_ns ended_ns steady rebalances", "message"},
	"Placement":    {"spreads replicas_max_per_node strategy", "affinities anti_affinities"},
	"PortConfig":   {"protocol target published mode", "zones"},
	"VirtualIP":    {shown: "network_id address"},

	"TaskSpec": {"image labels zone constraints resources restart stop_grace_ns restart_delay_ns restart_attempts_max restart_window_ns force network container platforms edition",
		"command env secrets configs mounts health templates logs service_labels identity"},
	"Container": {"confinement read_only hostname init",
		"user groups capability_add capability_drop workdir entrypoint tty stop_signal sysctls ulimits dns_servers dns_searches dns_options hosts no_new_privileges stdin report_exposed"},
	"Resources":         {shown: "reserve_nano_cpus reserve_memory_bytes limit_nano_cpus limit_memory_bytes limit_pids generic"},
	"TaskNetwork":       {shown: "mode networks"},
	"NetworkAttachment": {shown: "network_id network_name aliases"},
	"ImagePlatforms":    {shown: "image names"},

	"Task": {"id meta service_id service_name slot node_id desired_state status spec spec_version running_ns address only_node states",
		"start_after_ns restarts attempts attempts_since_ns refreshes login moving_since_ns " +
			"node expected_volumes await_client of_run absent_since_ns bypassed"},
	"TaskStatus": {"state exit_code time_ns ready health", "message error reason_class refreshes silent missing_volume exposed"},
	"StateTime":  {shown: "state time_ns"},

	"Node": {"id meta hostname role desired_role zone availability labels description address ip",
		"key_hash next_key_hash leaf leaf_not_before_ns leaf_not_after_ns token_id join_key_hash leaf_role leaf_zone leaf_generation was_manager leaf_dek_generation " +
			"network added_ips issued approved_ns next_zone restored had_identity"},
	"NodeDescription": {"hostname os arch arch_variant nano_cpus memory_bytes engine_labels version generic_resources",
		"executor secret_mounts manager_ports advertise apply_version abilities volumes network guard short_disks"},
	"NodeState": {"node_id liveness leader reachable raft",
		"session_manager seen_ns message lock_state unlock_key_id dek_generation " +
			"waits_at zone_step zone_tasks renew_error new_key protection identity absence kept_secrets"},

	"Network": {"id meta name labels internal subnet attachable", "zones options deployer_subnet"},
}

// shownFields holds the names of the shown fields of each message.
var shownFields = func() map[protoreflect.Name][]string {
	all := map[protoreflect.Name][]string{}
	for message, f := range fields {
		all[message] = strings.Fields(f.shown)
	}
	return all
}()

// shown returns a copy of m with only the shown fields, except for the field named skip. The copy
// shares lists and maps of plain values with m.
func shown[M proto.Message](m M, skip protoreflect.Name) M {
	return copyShown(m.ProtoReflect(), skip).Interface().(M)
}

func copyShown(m protoreflect.Message, skip protoreflect.Name) protoreflect.Message {
	out, names := m.New(), shownFields[m.Descriptor().Name()]
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Name() == skip || !slices.Contains(names, string(f.Name())):
		case f.Message() == nil || f.IsMap() && f.MapValue().Message() == nil:
			out.Set(f, v)
		case f.IsList():
			list := out.Mutable(f).List()
			for i := range v.List().Len() {
				list.Append(protoreflect.ValueOfMessage(copyShown(v.List().Get(i).Message(), "")))
			}
		case !f.IsMap():
			out.Set(f, protoreflect.ValueOfMessage(copyShown(v.Message(), "")))
		}
		return true
	})
	return out
}

// Service returns a service as a view shows it.
func Service(s *api.Service) *api.Service { return shown(s, "") }

// TaskSpec returns a task's spec as a view shows it.
func TaskSpec(s *api.TaskSpec) *api.TaskSpec { return shown(s, "") }

// Task returns a task as a view shows it. spec is a result of TaskSpec, which many tasks can share.
//
// Proxies send traffic to every task in the state running. A task that does not accept connections
// or is bypassed is therefore shown as starting.
func Task(t *api.Task, spec *api.TaskSpec) *api.Task {
	out := shown(t, "spec")
	out.Spec = spec
	if status := out.Status; status != nil {
		if status.State == api.TaskState_TASK_RUNNING && t.GetDesiredState() == api.TaskState_TASK_RUNNING && !t.Routed() {
			status.State = api.TaskState_TASK_STARTING
		}
		status.Message = status.State.Word()
		if t.GetStatus().GetError() != "" {
			status.Error = "the read-only API does not show the reason"
		}
	}
	return out
}

// Node returns a node as a view shows it.
func Node(n *api.Node) *api.Node { return shown(n, "") }

// NodeState returns the leader's knowledge of a node as a view shows it.
func NodeState(s *api.NodeState) *api.NodeState { return shown(s, "") }

// Network returns a network as the view of one of its zones shows it.
func Network(n *api.Network, zone string) *api.Network {
	out := shown(n, "")
	out.Zones = []string{zone}
	return out
}
