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
		node   = `env:"N={{.Node.ID}}" `
		volume = `mounts{type:MOUNT_TYPE_VOLUME `
	)
	for _, c := range []struct {
		name          string
		current, spec string // the fields of the task
		want          bool
		env           []string // nil: unchanged
		warning       string
	}{
		{name: "environment", spec: node, want: true},
		{name: "host name", spec: `container{hostname:"db-{{.Task.Slot}}"}`, want: true},
		{name: "target", spec: volume + `target:"/{{.Task.Slot}}"}`, want: true},
		{name: "volume", spec: volume + `source:"{{.Node.ID}}"}`, want: true},
		{name: "volume that every node can name", spec: volume + `source:"{{ .Service.Name }}-{{.Task.Slot}}"}`},
		{name: "other braces", spec: `env:"F={{.Name}}" env:"{{.Task.ID}}=x" command:"{{.Task.ID}}"`},
		{name: "a misspelling", spec: `env:"N=hush{{.Node.Name}}"`, warning: `"N" has braces that are not a placeholder`},
		{name: "bind mount", spec: `mounts{type:MOUNT_TYPE_BIND source:"/{{.Task.ID}}"}`, warning: "bind mount"},

		{name: "an older service", current: node, spec: node + `env:"A=b"`, warning: `"N" keeps its braces`},
		{name: "an older service respells", current: node, spec: `env:"N={{ .Node.ID }}"`, want: true},
		{name: "an older service asks by name", current: node, spec: node + `templates:true`, want: true},
		{name: "an older service gets a placeholder", current: node, spec: node + `env:"S={{.Task.Slot}}"`, want: true,
			env: []string{`N={{"{{"}}.Node.ID}}`, "S={{.Task.Slot}}"}, warning: `"N" keeps its braces`},
		{name: "a repeated request", current: node + `templates:true`, spec: node, want: true},
		{name: "an older client removed the last placeholder", current: `templates:true`, spec: `templates:true`, want: true},
		{name: "the last placeholder goes", current: node + `templates:true`, spec: `templates:true`},
	} {
		spec, opt := parse(t, `task{image:"host" `+c.spec+`}`), servicespec.Options{}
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
}

// A change of a label replaces tasks only if a placeholder of the spec uses the label.
func TestLabelsForPlaceholders(t *testing.T) {
	const uses, template = `templates:true env:"T={{.Service.Labels.tier}}" `, `configs{templated:true} `
	normalized := func(task string, labels map[string]string) *api.TaskSpec {
		spec := parse(t, `task{`+task+`}`)
		spec.Labels = labels
		servicespec.Normalize(spec)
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
