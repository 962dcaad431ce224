package fuzz_test

import (
	"path"
	"strings"
	"testing"

	"warden/taskspec"
)

// FuzzTemplate: whatever a setting says, and whatever a label or a node's host name is, the result
// is refused or is a valid name, and a value adds no element to a path. Escaped text stays as it
// is. A template that Check refuses is never expanded.
func FuzzTemplate(f *testing.F) {
	for _, text := range []string{"", "{{", "db-{{.Task.Slot}}", "{{ .Node.Hostname }}", `a {{- index .Service.Labels "x" -}} b`, "{{($.Service.Labels.x)}}", "{{{.Service.Labels}}}",
		`{{"{{"}}`, "{{`}}`}}", `{{"\`, `{{secret "pw"}}{{env "A"}}{{config "c"}}`, "{{/* a */}}", "{{/*", "{{if .X}}\n{{end}}"} {
		for _, value := range []string{"w1", "../x", "..", "{{.Task.ID}}"} {
			f.Add(text, value)
		}
	}
	f.Fuzz(func(t *testing.T, text, value string) {
		facts := taskspec.SampleFacts("db", map[string]string{"x": value}, 1, false)
		facts.NodeHostname = value
		expand := func(p taskspec.Program) (taskspec.Spec, bool) {
			p.Image, p.Templates = "nginx", true
			s, err := taskspec.Expand(taskspec.Spec{Program: p}, facts)
			return s, err == nil
		}
		if name, err := facts.VolumeName(text); err == nil && taskspec.CheckVolumeName(name) != nil {
			t.Fatalf("VolumeName(%q) = %q", text, name)
		}
		if name, err := facts.Hostname(text); err == nil && name != text && strings.ContainsAny(name, " /\n{") {
			t.Fatalf("Hostname(%q) = %q", text, name)
		}
		if s, ok := expand(taskspec.Program{Mounts: []taskspec.Mount{{Type: taskspec.MountTmpfs, Target: "/d/" + text}}}); ok {
			if got := s.Mounts[0].Target; got != path.Clean(got) || !strings.HasPrefix(got, "/d/") || strings.Count(got, "/") > 2+strings.Count(text, "/") {
				t.Fatalf("the target /d/%s becomes %q", text, got)
			}
		}
		if s, ok := expand(taskspec.Program{Env: []string{"A=" + taskspec.Escape(text)}}); ok && s.Env[0] != "A="+text {
			t.Fatalf("Escape(%q) becomes %q", text, s.Env[0])
		}
		template := taskspec.Template{Text: []byte(text)}
		from := taskspec.Sources{Facts: facts, Env: []string{"A=" + value}, Secrets: map[string][]byte{"pw": []byte(value)}, Configs: map[string][]byte{"/c": []byte(value)}}
		if got, err := template.Expand(from); err == nil && (template.Check() != nil || len(got) != cap(got)) {
			t.Fatalf("Expand(%q) = %q in a buffer of %d bytes, and Check = %v", text, got, cap(got), template.Check())
		}
	})
}
