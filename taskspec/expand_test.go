package taskspec_test

import (
	"bytes"
	"strings"
	"testing"
	"text/template"

	"pgregory.net/rapid"

	"warden"
	"warden/taskspec"
)

func someFacts() taskspec.Facts {
	return taskspec.Facts{ServiceID: "sid", ServiceName: "db", ServiceLabels: map[string]string{"tier": "gold", "a.b/c": "{{.Task.ID}}"},
		TaskID: "tid", Slot: 3, NodeID: "nid", NodeHostname: "w1", NodeOS: "linux", NodeArch: "amd64"}
}

// expandValue returns what a task finds in an environment variable with the given value.
func expandValue(text string, f taskspec.Facts) (string, error) {
	s, err := taskspec.Expand(taskspec.Spec{Program: taskspec.Program{Image: "host", Env: []string{"V=" + text}, Templates: true}}, f)
	if err != nil {
		return "", err
	}
	return strings.TrimPrefix(s.Env[0], "V="), nil
}

// Expand replaces the known placeholders, and does not expand their values again. Any other text in
// braces stays unchanged.
func TestPlaceholders(t *testing.T) {
	for text, want := range map[string]string{
		"{{.Service.ID}} {{.Service.Name}} {{.Node.ID}} {{.Node.Hostname}}": "sid db nid w1",
		"{{.Task.ID}} {{.Task.Name}} {{.Task.Slot}}":                        "tid db.3.tid 3",
		"{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}":             "linux/x86_64",
		`{{index .Service.Labels "tier"}} {{.Service.Labels.tier}}`:         "gold gold",
		`<{{index .Service.Labels "none"}}>`:                                "<>",
		`{{index .Service.Labels "a.b/c"}}`:                                 "{{.Task.ID}}",
		"a {{- .Task.Slot -}} b {{ $.Task.Slot }} c":                        "a3b 3 c",
		`{"slot":{{.Task.Slot}}} {{{.Task.Slot}}}`:                          `{"slot":3} {3}`,
		`{{"{{"}}.Task.Slot}} {{"{{.Node.ID}}"}}`:                           "{{.Task.Slot}} {{.Node.ID}}",
	} {
		if got, err := expandValue(text, someFacts()); got != want || err != nil {
			t.Errorf("Expand(%s) = %q, %v, want %q", text, got, err, want)
		}
	}
	for _, text := range []string{"{{.Name}}", "{{ $labels.instance }}", `{{"x"}}`, "{{.Task.Slot", "{{.Task.Slots}}", "{{-.Task.Slot}}", "{{.task.slot}}",
		"{{.Task.Slot | printf}}", `{{secret "db"}}`, `{{env "V"}}`, "{{/* why */}}", "{{}}", "}}{{"} {
		if got, err := expandValue(text, someFacts()); got != text || err != nil || taskspec.HasPlaceholder(text) {
			t.Errorf("Expand(%s) = %q, %v, want it unchanged", text, got, err)
		}
	}
}

func TestSlotOfAGlobalService(t *testing.T) {
	f := someFacts()
	f.Global = true
	if got, _ := expandValue("{{.Task.Slot}} {{.Task.Name}}", f); got != "nid db.nid.tid" {
		t.Errorf("the slot and name of a global task = %q, want the node's ID as the slot", got)
	}
	const source = "data-{{.Task.Slot}}"
	if got, _ := f.VolumeName(source); got != taskspec.VolumeName(source, "db", 3) {
		t.Errorf("VolumeName(%s) = %q, want the name that the service has without other placeholders", source, got)
	}
}

func TestExpandChecksItsResult(t *testing.T) {
	const label = `{{index .Service.Labels "x"}}`
	volume := func(source, target string) taskspec.Program {
		return taskspec.Program{Mounts: []taskspec.Mount{{Type: taskspec.MountVolume, Source: source, Target: target}, {Type: taskspec.MountTmpfs, Target: "/taken"}}}
	}
	host := taskspec.Program{Container: taskspec.Container{Hostname: "h-{{.Node.Hostname}}"}}
	for _, c := range []struct {
		program     taskspec.Program
		value, want string // value is both the label and the node's host name
	}{
		{host, "a b", "not a hostname"}, {host, "a\nb", "not a hostname"}, {host, strings.Repeat("a", 62), "gets 64 characters"},
		{volume("{{.Node.Hostname}}", "/d"), "../../etc", "not the name of a volume"},
		{volume("v"+label, "/d"), "{{.Task.Slot}}", "not the name of a volume"},
		{volume(label, "/d"), "", "not the name of a volume"},
		{volume("v"+label, "/d"), strings.Repeat("a", 255), "too long"},
		{volume("vv", "/d/"+label), "a/b", "contains a slash"},
		{volume("vv", "/d/"+label+"/e"), "..", "not the absolute path"},
		{volume("vv", "/d/"+label), "", "not the absolute path"},
		{volume("vv", "/{{.Node.Hostname}}"), "proc", "the kernel's"},
		{volume("vv", "/run/"+label), "secrets", "is for secrets"},
		{volume("vv", "/"+label), "taken", "two mounts"},
		{taskspec.Program{Env: []string{"V=hush" + strings.Repeat(label, 65)}}, strings.Repeat("a", 512), "too long"},
		{taskspec.Program{Env: strings.Fields(strings.Repeat("V=hush"+strings.Repeat("{{.Node.Hostname}}", 60)+" ", 20))}, strings.Repeat("a", 512), "too large"},
		{taskspec.Program{Env: []string{"V=hush{{.Service.Labels.none}}"}}, "", `label "none"`},
	} {
		s, f := taskspec.Spec{Program: c.program}, someFacts()
		s.Image, s.Templates, f.NodeHostname, f.ServiceLabels = "nginx", true, c.value, map[string]string{"x": c.value}
		if err := taskspec.Check(s); err != nil {
			t.Errorf("Check(%+v) = %v, want nil", c.program, err)
		}
		if _, err := taskspec.Expand(s, f); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("Expand with the value %q = %v, want an error with %q", warden.Clip(c.value), err, c.want)
		}
	}
}

func TestOlderRulesKnowNoNewPlaceholders(t *testing.T) {
	s := taskspec.Spec{Program: taskspec.Program{Image: "nginx", Templates: true, Mounts: []taskspec.Mount{{Type: taskspec.MountVolume, Source: "{{.Node.ID}}", Target: "/d"}}}}
	for version, ok := range map[uint32]bool{warden.ProgramsVersion - 1: false, warden.ProgramsVersion: true} {
		s.Placement = &taskspec.Placement{ApplyVersion: version, RestartKnown: true}
		if err := taskspec.Check(s); (err == nil) != ok {
			t.Errorf("Check at apply version %d = %v, want it accepted: %t", version, err, ok)
		}
	}
}

func someSources() taskspec.Sources {
	return taskspec.Sources{Facts: someFacts(), Env: []string{"A=1"},
		Secrets: map[string][]byte{"pw": []byte(`{{secret "pw"}}`), "big": make([]byte, warden.SecretBytesMax)}, Configs: map[string][]byte{"/base": []byte("base")}}
}

func TestTemplateMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"a\nb {{ if hush }} c\n":              "line 2: {{ if hush }}: these braces are not a placeholder",
		"{{/* a\nb */}}\n{{hush":              "line 3: {{hush: these braces are not a placeholder",
		`{{secret "hush"}}`:                   `line 1: {{secret "hush"}}: the service has no secret with this target`,
		"\n" + `{{config "hush"}}`:            `line 2: {{config "hush"}}: the service has no config with this target`,
		"{{.Service.Labels.hush}}":            "line 1: {{.Service.Labels.hush}}: the service does not have this label",
		strings.Repeat(`{{secret "big"}}`, 3): "it is too large with its placeholders replaced; the limit is 1024000 bytes",
	} {
		if _, err := (taskspec.Template{Text: []byte(text)}).Expand(someSources()); err == nil || err.Error() != want {
			t.Errorf("Expand(%q) = %v, want %s", text, err, want)
		}
		if _, err := (taskspec.Template{Text: []byte(text), Secret: true}).Expand(someSources()); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("Expand(%q) of a secret = %v, want an error that quotes nothing", text, err)
		}
	}
}

// someText draws texts that are dense with placeholders and with near misses.
var someText = rapid.Custom(func(t *rapid.T) string {
	one := func(from ...string) string { return rapid.SampledFrom(from).Draw(t, "part") }
	var b strings.Builder
	for range rapid.IntRange(0, 4).Draw(t, "n") {
		b.WriteString(one("", "", "a", " b ", "\n\t", "}}", "}", "{", `"`, "é"))
		b.WriteString(one("{{", "{{", "{{ ", "{{- ", "{{-\n", "{{-"))
		b.WriteString(one(".Service.ID", ".Service.Name", ".Service.Labels", ".Service.Labels.tier", ".Node.ID", "$.Node.Hostname", ".Node.Platform.OS", ".Node.Platform.Architecture",
			".Task.ID", ".Task.Name", "( .Task.Slot )", `index .Service.Labels "a.b/c"`, "(index  $.Service.Labels `tier`)", `index .Service.Labels "none"`, `"{{\"\n"`, "`}}`",
			`env "A"`, `env "B"`, `secret "pw"`, `config "base"`, ".Task", "end"))
		b.WriteString(one("}}", "}}", "}}", " }}", " -}}", "-}}"))
		b.WriteString(one("", "", " ", "\r\n c", "{{/* c */}}", " {{- /* }} */ -}} "))
	}
	return b.String()
})

// Docker runs a template through text/template. Whatever Warden accepts must give the same text.
func TestLawTemplatesMeanWhatTheyMeanInGo(t *testing.T) {
	from := someSources()
	type object = map[string]any
	data := object{"Service": object{"ID": "sid", "Name": "db", "Labels": from.Facts.ServiceLabels}, "Task": object{"ID": "tid", "Name": "db.3.tid", "Slot": "3"},
		"Node": object{"ID": "nid", "Hostname": "w1", "Platform": object{"OS": "linux", "Architecture": "x86_64"}}}
	funcs := template.FuncMap{"env": func(key string) string { return map[string]string{"A": "1"}[key] },
		"secret": func(target string) string { return string(from.Secrets[target]) }, "config": func(target string) string { return string(from.Configs["/"+target]) }}
	rapid.Check(t, func(t *rapid.T) {
		text := someText.Draw(t, "text")
		ours := taskspec.Template{Text: []byte(text)}
		got, err := ours.Expand(from)
		if checked := ours.Check(); (checked == nil) != (err == nil) {
			t.Fatalf("Check = %v, but Expand = %v", checked, err)
		}
		if err != nil {
			return
		}
		var want bytes.Buffer
		engine, err := template.New("").Funcs(funcs).Parse(text)
		if err == nil {
			err = engine.Execute(&want, data)
		}
		if err != nil || !bytes.Equal(got, want.Bytes()) || cap(got) != len(got) {
			t.Fatalf("Expand = %q in a buffer of %d bytes, want %q, %v", got, cap(got), want.Bytes(), err)
		}
	})
}

func TestLawEscapedTextStays(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := someText.Draw(t, "text")
		if got, err := expandValue(taskspec.Escape(text), someFacts()); got != text || err != nil {
			t.Fatalf("Expand(Escape(%q)) = %q, %v", text, got, err)
		}
		if got, err := expandValue(text, someFacts()); !taskspec.HasPlaceholder(text) && (got != text || err != nil) {
			t.Fatalf("Expand(%q) = %q, %v, although it has no placeholder", text, got, err)
		}
	})
}
