package servicespec_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/servicespec"
)

func TestTemplatesOnlyWhereNeeded(t *testing.T) {
	const (
		now, before = warden.ProgramsVersion, warden.ProgramsVersion - 1
		node        = `env:"N={{.Node.ID}}" `
		volume      = `mounts{type:MOUNT_TYPE_VOLUME `
	)
	for _, c := range []struct {
		name          string
		version       uint32
		current, spec string // the fields of the task
		want          bool
		env           []string // nil: unchanged
		warning       string
	}{
		{name: "environment", version: now, spec: node, want: true},
		{name: "host name", version: now, spec: `container{hostname:"db-{{.Task.Slot}}"}`, want: true},
		{name: "target", version: now, spec: volume + `target:"/{{.Task.Slot}}"}`, want: true},
		{name: "volume", version: now, spec: volume + `source:"{{.Node.ID}}"}`, want: true},
		{name: "volume that every node can name", version: now, spec: volume + `source:"{{ .Service.Name }}-{{.Task.Slot}}"}`},
		{name: "other braces", version: now, spec: `env:"F={{.Name}}" env:"{{.Task.ID}}=x" command:"{{.Task.ID}}"`},
		{name: "a misspelling", version: now, spec: `env:"N=hush{{.Node.Name}}"`, warning: `"N" has braces that are not a placeholder`},
		{name: "bind mount", version: now, spec: `mounts{type:MOUNT_TYPE_BIND source:"/{{.Task.ID}}"}`, warning: "bind mount"},
		{name: "older managers", version: before, spec: node, warning: "older managers"},

		{name: "an older service", version: now, current: node, spec: node + `env:"A=b"`, warning: `"N" keeps its braces`},
		{name: "an older service respells", version: now, current: node, spec: `env:"N={{ .Node.ID }}"`, want: true},
		{name: "an older service asks by name", version: now, current: node, spec: node + `templates:true`, want: true},
		{name: "an older service gets a placeholder", version: now, current: node, spec: node + `env:"S={{.Task.Slot}}"`, want: true,
			env: []string{`N={{"{{"}}.Node.ID}}`, "S={{.Task.Slot}}"}, warning: `"N" keeps its braces`},
		{name: "a repeated request", version: now, current: node + `templates:true`, spec: node, want: true},
		{name: "an older client removed the last placeholder", version: now, current: `templates:true`, spec: `templates:true`, want: true},
		{name: "the last placeholder goes", version: now, current: node + `templates:true`, spec: `templates:true`},
	} {
		spec, opt := parse(t, `task{image:"host" `+c.spec+`}`), servicespec.Options{ApplyVersion: c.version}
		if c.current != "" {
			opt.Current = parse(t, `task{image:"host" `+c.current+`}`)
		}
		if c.env == nil {
			c.env = spec.Task.Env
		}
		got, warnings, err := servicespec.Complete(t.Context(), spec, opt)
		if err != nil || got.Task.Templates != c.want || !slices.Equal(got.Task.Env, c.env) {
			t.Errorf("%s: Complete(%s) = %v, %v, want templates:%t and the environment %q", c.name, c.spec, got, err, c.want, c.env)
		}
		if (len(warnings) > 0) != (c.warning != "") || slices.ContainsFunc(warnings, func(w warden.Reason) bool {
			return !strings.Contains(w.Text, c.warning) || strings.Contains(w.Text, "hush")
		}) {
			t.Errorf("%s: Complete(%s) warns %v, want %q", c.name, c.spec, warnings, c.warning)
		}
	}
	spec := parse(t, `task{image:"host" container{hostname:"{{.Task.ID}}"}}`)
	if _, _, err := servicespec.Complete(t.Context(), spec, servicespec.Options{ApplyVersion: before}); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("Complete(%v) for older managers = %v, want %s", spec, err, warden.CodeUnsupported)
	}
}

// A change of a label replaces tasks only if a placeholder of the spec uses the label.
func TestLabelsForPlaceholders(t *testing.T) {
	const uses, template = `templates:true env:"T={{.Service.Labels.tier}}" `, `configs{templated:true} `
	normalized := func(task string, labels map[string]string) *api.TaskSpec {
		spec := parse(t, `task{`+task+`}`)
		spec.Labels = labels
		servicespec.Normalize(spec, warden.ApplyVersion)
		return spec.Task
	}
	labels := map[string]string{"tier": "gold", "team": "web"}
	for task, want := range map[string]map[string]string{"": nil, uses: {"tier": "gold"}, template: labels, uses + template: labels} {
		has := normalized(task, labels)
		if !maps.Equal(has.ServiceLabels, want) {
			t.Errorf("Normalize(%s) copies the labels %v, want %v", task, has.ServiceLabels, want)
		}
		if api.Changed(normalized(task, map[string]string{"tier": "gold"}), has) {
			t.Errorf("removing an unused label replaces the tasks of {%s}", task)
		}
		if got := api.Changed(normalized(task, map[string]string{"team": "web"}), has); got != strings.Contains(task, uses) {
			t.Errorf("Changed() after removing the label tier of {%s} = %t", task, got)
		}
	}
}
