package servicespec

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/taskspec"
)

// Normalize changes spec in place as a manager changes every spec before it stores it. It fills in
// the restart condition, the grace period, the zone and the file modes, and it gives constraints,
// affinities, signals, DNS names and the targets of secrets their canonical spelling. It copies the
// labels that placeholders can use into the spec of the tasks. Clients call [Complete] instead.
//
// The spec must have a task. Normalize is idempotent. It must never get a default that changes what
// the spec of an older client means.
func Normalize(spec *api.ServiceSpec) {
	t := spec.Task
	restart := api.RestartCondition_RESTART_ANY
	if spec.HasRounds() { // The next round is the next attempt.
		restart = api.RestartCondition_RESTART_NONE
	} else if spec.Mode.Job() {
		restart = api.RestartCondition_RESTART_ON_FAILURE
	}
	if m := t.Makes; m != nil {
		// A job that becomes a maker keeps its time limit, which moves to Makes.
		m.TimeoutNs, t.TimeoutNs = cmp.Or(m.TimeoutNs, t.TimeoutNs), 0
		m.Secrets = slices.Compact(slices.Sorted(slices.Values(m.Secrets)))
		maps.DeleteFunc(m.Files, func(name, file string) bool { return name == file || !slices.Contains(m.Names(), name) })
	}
	if at := spec.Schedule; at != nil {
		at.Cron, at.TimeZone = strings.ToLower(strings.Join(strings.Fields(at.Cron), " ")), strings.TrimSpace(at.TimeZone)
	}
	t.Restart = cmp.Or(t.Restart, restart)
	t.StopGraceNs = cmp.Or(t.StopGraceNs, int64(warden.StopGraceDefault))
	t.Zone = cmp.Or(t.Zone, warden.DefaultZone)
	if !hasPlatforms(t) {
		t.Platforms = nil
	}
	if proto.Size(spec.Placement) == 0 {
		spec.Placement = nil
	}
	respell(t.Constraints, scheduler.ParseConstraint)
	respell(spec.Placement.GetAffinities(), warden.ParseAffinity)
	respell(spec.Placement.GetAntiAffinities(), warden.ParseAffinity)
	for _, r := range t.Secrets {
		r.Target = taskspec.SecretTarget(r.Target)
	}
	normalizeFiles(t.Secrets, DefaultFileMode(api.Kind_KIND_SECRET, t))
	normalizeFiles(t.Configs, DefaultFileMode(api.Kind_KIND_CONFIG, t))
	if id := t.Identity; id != nil {
		id.Signal, id.DnsNames = taskspec.SignalName(id.Signal), taskspec.ChangeDNSNames(nil, nil, id.DnsNames)
		id.Audiences = taskspec.ChangeAudiences(nil, nil, id.Audiences)
	}
	// A later version of a template may use any label.
	if t.ServiceLabels = t.LabelsUsed(spec.Labels); t.HasTemplatedFiles() {
		t.ServiceLabels = maps.Clone(spec.Labels)
	}
}

// hasPlatforms reports whether t lists platforms that belong to its present image.
func hasPlatforms(t *api.TaskSpec) bool {
	return len(t.Platforms.GetNames()) > 0 && t.Platforms.GetImage() == t.Image
}

// respell replaces each text that parses by its canonical spelling.
func respell[T interface{ String() string }](texts []string, parse func(string) (T, error)) {
	for i, text := range texts {
		if parsed, err := parse(text); err == nil {
			texts[i] = parsed.String()
		}
	}
}

func normalizeFiles(refs []*api.SecretReference, defaultMode uint32) {
	for _, r := range refs {
		r.Mode, r.Signal = cmp.Or(r.Mode, defaultMode), taskspec.SignalName(r.Signal)
		if r.OnChange == api.OnChange_ON_CHANGE_RESTART { // The default is left out.
			r.OnChange = api.OnChange_ON_CHANGE_UNSPECIFIED
		}
	}
}

// DefaultFileMode returns the mode that a secret or config gets in tasks of t if its reference has
// no mode.
func DefaultFileMode(kind api.Kind, t *api.TaskSpec) uint32 {
	switch {
	case kind == api.Kind_KIND_CONFIG:
		return taskspec.ConfigFileMode
	case t.GetContainer().GetConfinement() == api.Confinement_CONFINEMENT_ORDINARY:
		return taskspec.OrdinarySecretFileMode
	}
	return taskspec.SecretFileMode
}

// DefaultTarget returns the target of the named secret or config if its reference has no target.
// The target of a secret is a file name in [warden.SecretsDir]. That of a config is an absolute
// path.
func DefaultTarget(kind api.Kind, name string) string {
	if kind == api.Kind_KIND_CONFIG {
		return "/" + name
	}
	return name
}
