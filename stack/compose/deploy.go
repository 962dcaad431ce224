package compose

import (
	"cmp"
	"math"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden/internal/typed"
)

// This file converts the keys below deploy, and their counterparts on the service itself.

func (b *builder) mode() swarm.ServiceMode {
	mode, count := b.field("Mode", "deploy", "mode").str(), b.either("Mode.Replicated", "scale", "replicas")
	replicas := optional(count, (*node).uint)
	if strings.HasPrefix(mode, "global") && count != nil {
		b.fail(count, "a global service has one task on each node, and no number of replicas", "remove this key or deploy.mode")
	}
	if mode == "" && hasRounds(b.node) {
		mode = "replicated-job"
	}
	switch mode {
	case "global":
		return swarm.ServiceMode{Global: &swarm.GlobalService{}}
	case "global-job":
		return swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
	case "replicated-job":
		b.from("Mode.ReplicatedJob", count)
		return swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: replicas, TotalCompletions: optional(count, (*node).uint)}}
	}
	return swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: replicas}}
}

func (b *builder) updateConfig(field, key string) *swarm.UpdateConfig {
	n := b.field(field, "deploy", key)
	if n == nil {
		return nil
	}
	ratio, _ := typed.Ratio(b.from(field+".MaxFailureRatio", n.get("max_failure_ratio")).str())
	config := &swarm.UpdateConfig{
		Parallelism:     1,
		Delay:           b.from(field+".Delay", n.get("delay")).duration(),
		FailureAction:   swarm.FailureAction(b.from(field+".FailureAction", n.get("failure_action")).str()),
		Monitor:         b.from(field+".Monitor", n.get("monitor")).duration(),
		MaxFailureRatio: float32(ratio),
		Order:           swarm.UpdateOrder(b.from(field+".Order", n.get("order")).str()),
	}
	if v := b.from(field+".Parallelism", n.get("parallelism")); v != nil {
		config.Parallelism = v.uint()
	}
	return config
}

func (b *builder) resources() *swarm.ResourceRequirements {
	const limits, reservations = task + "Resources.Limits", task + "Resources.Reservations"
	r := &swarm.ResourceRequirements{}
	b.field(task+"Resources", "deploy", "resources")
	cpus := b.either(limits+".NanoCPUs", "cpus", "resources", "limits", "cpus")
	memory := b.either(limits+".MemoryBytes", "mem_limit", "resources", "limits", "memory")
	pids := b.either(limits+".Pids", "pids_limit", "resources", "limits", "pids")
	if b.from(limits, cmp.Or(b.node.get("deploy", "resources", "limits"), cpus, memory, pids)) != nil {
		r.Limits = &swarm.Limit{MemoryBytes: memory.bytes(), Pids: pids.int()}
		r.Limits.NanoCPUs = cpus.cpus()
	}
	n := b.node.get("deploy", "resources", "reservations")
	memory = b.either(reservations+".MemoryBytes", "mem_reservation", "resources", "reservations", "memory")
	if b.from(reservations, cmp.Or(n, memory)) == nil {
		return r
	}
	r.Reservations = &swarm.Resources{MemoryBytes: memory.bytes()}
	r.Reservations.NanoCPUs = b.from(reservations+".NanoCPUs", n.get("cpus")).cpus()
	for i, item := range b.from(reservations+".GenericResources", n.get("generic_resources")).list() {
		b.item(reservations+".GenericResources", i, item)
		var generic swarm.GenericResource
		if d := item.get("discrete_resource_spec"); d != nil {
			generic.DiscreteResourceSpec = &swarm.DiscreteGenericResource{Kind: d.get("kind").str(), Value: d.get("value").int()}
		}
		r.Reservations.GenericResources = append(r.Reservations.GenericResources, generic)
	}
	return r
}

// restartPolicy also reads the key restart. The docker command says that it ignores this key, but
// converts it if deploy has no policy.
func (b *builder) restartPolicy() *swarm.RestartPolicy {
	const field = task + "RestartPolicy"
	restart := b.field(field, "restart")
	if n := b.field(field, "deploy", "restart_policy"); n != nil {
		if !restart.empty() {
			b.warn(restart, "has no effect: deploy.restart_policy applies", removeHint)
		}
		return &swarm.RestartPolicy{
			Condition:   swarm.RestartPolicyCondition(b.from(field+".Condition", n.get("condition")).str()),
			Delay:       optional(b.from(field+".Delay", n.get("delay")), (*node).duration),
			MaxAttempts: optional(b.from(field+".MaxAttempts", n.get("max_attempts")), (*node).uint),
			Window:      optional(b.from(field+".Window", n.get("window")), (*node).duration),
		}
	}
	word, count, _ := strings.Cut(restart.str(), ":")
	attempts, err := typed.Count[uint64](cmp.Or(count, "0"))
	switch {
	case restart.empty():
	case word == "no" && b.compose:
		if !b.Awaited { // An awaited service is meant to end, so it needs no warning.
			b.differs(restart, "tasks that end are not replaced")
		}
		return &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	case word == "no":
		b.warn(restart, "has no effect: as in docker stack deploy, tasks that end are still replaced", "set deploy.restart_policy.condition to none")
	case word == "always" || word == "unless-stopped":
		b.warn(restart, "has no effect: tasks that end are replaced anyway", "remove the key, or set deploy.restart_policy")
		return &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny}
	case word == "on-failure" && err == nil && attempts <= math.MaxInt32:
		return &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure, MaxAttempts: &attempts}
	default:
		b.fail(restart, restart.shown()+" is not a restart policy", "use no, always, unless-stopped or on-failure[:ATTEMPTS]")
	}
	return nil
}

func (b *builder) placement() *swarm.Placement {
	const field = task + "Placement"
	n := b.field(field, "deploy", "placement")
	p := &swarm.Placement{
		Constraints: b.strings(field+".Constraints", "deploy", "placement", "constraints"),
		MaxReplicas: b.from(field+".MaxReplicas", n.get("max_replicas_per_node")).uint(),
	}
	for i, item := range b.from(field+".Preferences", n.get("preferences")).list() {
		b.item(field+".Preferences", i, item)
		p.Preferences = append(p.Preferences, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: item.get("spread").str()}})
	}
	return p
}
