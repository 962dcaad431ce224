package agent

import (
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/sensitive"
)

// templated returns a task with the secret "pw", a plain config, and a config with the template.
// Its node also holds the secret "other" of another task.
func templated(template string) (*task, *api.Task) {
	a := New(Config{})
	for id, value := range map[string]string{"pw": "hush", "other": "hush too", "plain": "{{.Task.Slot}}", "conf": template} {
		a.secrets.put(versionID(id, 1), []byte(value))
	}
	ref := func(id, target string) *api.SecretReference {
		return &api.SecretReference{SecretId: id, SecretName: id, Version: 1, Target: target, Templated: id == "conf"}
	}
	return &task{a: a}, &api.Task{Id: warden.NewID(), ServiceName: "db", Slot: 2, NodeId: warden.NewID(), Node: &api.TaskNode{Hostname: "w1"},
		Spec: &api.TaskSpec{Image: "nginx", Templates: true, Env: []string{"NODE={{.Node.Hostname}}"}, Container: &api.Container{Hostname: "{{.Node.Hostname}}-{{.Task.Slot}}"},
			Mounts:  []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "v-{{.Node.Hostname}}", Target: "/data/{{.Task.Slot}}"}},
			Secrets: []*api.SecretReference{ref("pw", "pw")}, Configs: []*api.SecretReference{ref("conf", "/etc/conf"), ref("plain", "/plain")}}}
}

func contents(files []executor.SecretFile) (all []string) {
	for _, f := range files {
		_ = f.Data.Use(func(b []byte) error { all = append(all, f.Target+"="+string(b)); return nil })
	}
	return all
}

func TestExecutorGetsNoPlaceholders(t *testing.T) {
	task, record := templated(`{{env "NODE"}} {{secret "pw"}} {{config "plain"}}`)
	before := api.Clone(record)
	spec, err := task.spec(record)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Concat(spec.Env, []string{spec.Container.Hostname, spec.Mounts[0].Source, spec.Mounts[0].Target})
	if want := []string{"NODE=w1", "w1-2", "v-w1", "/data/2"}; !slices.Equal(got, want) || spec.Templates {
		t.Errorf("spec() has %q, want %q", got, want)
	}
	if record.Hostname() != spec.Container.Hostname || !record.HasVolume(spec.Mounts[0].Source) || record.String() != before.String() {
		t.Errorf("the record %v has changed, or gives managers other names than the task has", record)
	}
	if got, want := contents(spec.Secrets), []string{"pw=hush", "/etc/conf=w1 hush {{.Task.Slot}}"}; !slices.Equal(got, want) {
		t.Errorf("spec() has the secrets %q, want %q", got, want)
	}
	if got, want := contents(spec.Configs), []string{"/plain={{.Task.Slot}}"}; !slices.Equal(got, want) {
		t.Errorf("spec() has the configs %q, want %q", got, want)
	}
}

func TestTemplateGetsOnlyItsOwnSecrets(t *testing.T) {
	task, record := templated("{{secret \"pw\"}}\n{{secret \"other\"}}")
	_, err := task.spec(record)
	if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), `config "conf": line 2`) || strings.Contains(err.Error(), "hush") {
		t.Errorf("spec() = %v, want an error about line 2 without a secret", err)
	}
}

// Each value is either wiped, or is in the spec, which the caller wipes. This also holds if a later
// template fails.
func TestTemplatesAreWiped(t *testing.T) {
	for second, fails := range map[string]bool{"{{.Task.ID}}": false, "{{if}}": true} {
		template := sensitive.New([]byte("hush {{.Task.Slot}}"))
		spec := executor.Spec{Secrets: []executor.SecretFile{{Target: "a", Data: template}}, Configs: []executor.SecretFile{{Target: "/b", Data: sensitive.New([]byte(second))}}}
		err := expandFiles(&spec, &api.Task{Slot: 1, Spec: &api.TaskSpec{
			Secrets: []*api.SecretReference{{Target: "a", Templated: true}}, Configs: []*api.SecretReference{{Target: "/b", Templated: true}}}})
		if (err != nil) != fails || template.Len() != 0 || contents(spec.Secrets)[0] != "a=hush 1" {
			t.Errorf("expandFiles with %s = %v, and leaves %d bytes of the template and the secrets %q", second, err, template.Len(), contents(spec.Secrets))
		}
	}
}

func TestNodeRejectsItsOwnHostname(t *testing.T) {
	task, record := templated("text")
	record.Node.Hostname = "../w1"
	if _, err := task.spec(record); warden.CodeOf(err) != warden.CodeInvalid || record.Hostname() != "" || record.HasVolume("") {
		t.Errorf("spec() = %v, and managers see the host name %q; want a refusal, no host name and no volume", err, record.Hostname())
	}
}

func TestATemplateForAVariableInsertsNothingThatChangesInPlace(t *testing.T) {
	for template, want := range map[string]string{`db://{{secret "pw"}}`: "", `{{config "plain"}}`: `"plain" that it inserts`} {
		task, record := templated(template)
		s, url := record.Spec, record.Spec.Configs[0]
		url.Env, s.Configs[1].OnChange = "URL", api.OnChange_ON_CHANGE_NONE
		s.Secrets, s.Configs = append(s.Secrets, url), s.Configs[1:]
		spec, err := task.spec(record)
		if want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("spec() with %s = %v, want %q", template, err, want)
		} else if want == "" && (err != nil || spec.Secrets[1].Env != "URL" || contents(spec.Secrets)[1] != "/etc/conf=db://hush") {
			t.Errorf("spec() with %s = %q, %v, want the result as the variable URL", template, contents(spec.Secrets), err)
		}
	}
}
