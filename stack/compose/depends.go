package compose

import (
	"cmp"
	"slices"
	"strings"

	dockercontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/internal/invisible"
	"warden/internal/typed"
)

// This file reads depends_on. Every fault in that key is a warning, because files with such faults
// have to remain deployable.

// Condition says what a service waits for.
type Condition string

// The conditions of depends_on.
const (
	Started   Condition = "service_started"
	Healthy   Condition = "service_healthy"
	Completed Condition = "service_completed_successfully"
)

// Dependency is an entry of depends_on that names an active service of the stack.
type Dependency struct {
	Service   string // with the stack's prefix
	Condition Condition
	Required  bool // A failure of the service stops the deploy.
	// Field stands for the entry in Origin.Locate.
	Field string
}

func dependsShape() *shape {
	unchecked := plain(anyForm).merged(mergeUnchecked)
	entry := *unchecked
	entry.keys = keys{"condition": unchecked, "required": unchecked, "restart": unchecked}
	return &shape{each: &entry, long: longDependencies, merge: mergeUnchecked}
}

// longDependencies turns a list of names into a mapping, so that both spellings merge. In files
// with the docker command's meaning, the list stays, because that command knows no mapping here.
func longDependencies(c *checker, n *node) *node {
	n = longList(c, n)
	hasOtherItems := slices.ContainsFunc(n.items, func(item *node) bool { return !item.scalar() || item.opaque })
	if !c.compose || n.kind != listNode || hasOtherItems {
		return n
	}
	entries := map[string]*node{}
	for _, item := range n.items {
		entries[invisible.Trim(item.text)] = item.asMap(map[string]*node{"condition": item.part(textNode, string(Started))})
	}
	return n.asMap(entries)
}

// mergeUnchecked merges two values of one kind, whose parts may have any form.
func mergeUnchecked(l *loader, s *shape, base, over *node) *node {
	switch over.kind {
	case listNode:
		return l.appendItems(base, over)
	case mapNode:
		return l.mergeKeys(&shape{each: s}, base, over)
	}
	return over
}

// awaitedKeys returns the keys of the services whose completion another service waits for.
func awaitedKeys(services *node) map[string]bool {
	awaited := map[string]bool{}
	for dependant, service := range services.entries() {
		for key, entry := range service.get("depends_on").entries() {
			if key != dependant && entry.get("condition").str() == string(Completed) {
				awaited[key] = true
			}
		}
	}
	return awaited
}

// dependencies reads depends_on.
func (b *builder) dependencies() {
	all := b.node.get("depends_on")
	for _, item := range all.list() {
		if item.scalar() {
			b.depend(invisible.Trim(item.text), item)
		} else {
			b.warn(item, "has no effect: it is not the name of a service", "for a condition, write \"NAME: {condition: ...}\" without a dash")
		}
	}
	for key, entry := range all.entries() {
		if entry.kind != mapNode && !entry.empty() {
			b.warn(entry, "is not a mapping, so the deploy waits only until the service has started", "write {condition: ...}")
		}
		b.depend(key, entry)
	}
}

// depend adds the dependency on the service with the key. n is the entry.
func (b *builder) depend(key string, n *node) {
	d := Dependency{Service: b.stack + "_" + key, Condition: b.condition(n), Required: true, Field: "DependsOn." + key}
	for name, v := range n.entries() {
		value, err := typed.Bool(v.text)
		switch {
		case name == "condition", strings.HasPrefix(name, "x-"):
		case name != "required" && name != "restart":
			b.warn(v, "has no effect: it is not a known key", "the keys here are condition, required and restart")
		case err != nil:
			b.warn(v, "has no effect: it is not a boolean", "write true or false")
		case name == "required":
			d.Required = value
		case value:
			b.warn(v, "has no effect: a service keeps its tasks when another service changes", "let the program connect again")
		}
	}
	services := b.tree.get("services")
	switch {
	case services.get(key) != nil:
		b.from(d.Field, n)
		b.DependsOn = append(b.DependsOn, d)
	case !d.Required, b.dropped["services."+key]:
	case slices.Contains(b.inactive, key):
		b.warn(n, "has no effect: the profile of that service is off", "add --profile, or write required: false")
	default:
		b.warn(n, "has no effect: the files have no such service", suggestion(b.loader, key, services.keys, "remove the entry"))
	}
}

// condition returns the condition of an entry of depends_on.
func (b *builder) condition(entry *node) Condition {
	n := entry.get("condition")
	if c := Condition(n.str()); n == nil || c == Started || c == Healthy || c == Completed {
		return cmp.Or(c, Started)
	}
	b.warn(n, n.shown()+" is not a condition, so the deploy waits only until the service has started",
		"use one of: service_started, service_healthy, service_completed_successfully")
	return Started
}

// mayBeJob reports whether the files leave the mode open, and ask for no restart after a success.
func (b *builder) mayBeJob() bool {
	hasMode := !b.node.get("deploy", "mode").empty() || hasRounds(b.node)
	restartsForIdentity := b.node.get("x-warden", "identity_files", "on_change").str() == "restart"
	if hasMode || restartsForIdentity {
		return false
	}
	policy := b.Spec.TaskTemplate.RestartPolicy
	return policy == nil || policy.Condition == swarm.RestartPolicyConditionNone || policy.Condition == swarm.RestartPolicyConditionOnFailure
}

// AsJob returns the spec of the service as a job, which shares memory with s.Spec. As in Compose, a
// failed task is not restarted unless the files ask for that. s.MayBeJob must be true.
func (s *Service) AsJob() swarm.ServiceSpec {
	spec, replicas := s.Spec, s.Spec.Mode.Replicated.Replicas
	spec.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: replicas, TotalCompletions: replicas}}
	if spec.TaskTemplate.RestartPolicy == nil {
		spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	}
	// A migration often has the image of a server. The node would end it for failing that server's
	// health check, which Compose never does.
	if program := *spec.TaskTemplate.ContainerSpec; program.Healthcheck == nil && program.Image != warden.HostImage {
		program.Healthcheck = &dockercontainer.HealthConfig{Test: []string{"NONE"}}
		spec.TaskTemplate.ContainerSpec = &program
	}
	return spec
}
