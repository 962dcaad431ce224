package control_test

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

func TestEditions(t *testing.T) {
	edition := func(n uint32) proto.Message { return task(func(s *api.TaskSpec) { s.Edition = n }) }
	w := newWorld(t)
	for _, n := range []uint32{1, warden.ApplyVersion + 1} {
		_, err := call(t.Context(), w.Server, "CreateService", edition(n))
		wantError(t, "an unknown edition", err, warden.CodeInvalid, "does not know edition")
	}
	do[*api.ChangeReply](t, w.Server, "CreateService", edition(warden.FirstEdition))
}

func TestMistakesInPlaceholdersAreFoundEarly(t *testing.T) {
	w := newWorld(t)
	service := func(hostname, label string) *api.CreateServiceRequest {
		return &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "db", Replicas: 9, Labels: map[string]string{"x": label},
			Task: &api.TaskSpec{Image: "nginx", Templates: true, Container: &api.Container{Hostname: hostname}}}}
	}
	const hostname = "{{.Service.Labels.x}}{{.Task.Slot}}"
	_, err := call(t.Context(), w.Server, "CreateService", service(hostname, "a/b"))
	wantError(t, "a label with a slash", err, warden.CodeInvalid, `becomes "a/b1"`)
	_, err = call(t.Context(), w.Server, "CreateService", service("{{.Task.Nonsense}}", ""))
	wantError(t, "an unknown placeholder", err, warden.CodeInvalid, "not a hostname")

	do[*api.ChangeReply](t, w.Server, "CreateService", service(hostname, strings.Repeat("a", 62)))
	_, err = call(t.Context(), w.Server, "ScaleService", &api.ScaleServiceRequest{Reference: "db", Replicas: 10})
	wantError(t, "a slot with one digit too many", err, warden.CodeInvalid, "gets 64 characters")
	_, err = call(t.Context(), w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "db", Version: 1, Spec: service(hostname, "-").Spec})
	wantError(t, "an update of the label alone", err, warden.CodeInvalid, `becomes "-1"`)
}

func TestMistakesInTemplatesAreFoundEarly(t *testing.T) {
	w := newWorld(t)
	template := func(text string) *api.CreateSecretRequest {
		return &api.CreateSecretRequest{Name: "conf", Data: []byte(text), TemplateDriver: taskspec.TemplateDriver}
	}
	refused := func(method string, req proto.Message, code warden.Code, texts ...string) {
		t.Helper()
		_, err := call(t.Context(), w.Server, method, req)
		if wantError(t, method, err, code, texts...); err != nil && strings.Contains(err.Error(), "hush") {
			t.Errorf("%s = %v, which quotes a secret", method, err)
		}
	}
	refused("CreateConfig", &api.CreateSecretRequest{Name: "conf", Data: []byte("a"), TemplateDriver: "jinja"}, warden.CodeInvalid, `"jinja"`)
	refused("CreateConfig", template("a\n{{range .X}}"), warden.CodeInvalid, "line 2: {{range .X}}")
	refused("CreateSecret", template("a\n{{hush}}"), warden.CodeInvalid, "line 2")

	do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "db", Data: []byte("hush")})
	do[*api.ChangeReply](t, w.Server, "CreateConfig", template(strings.Repeat(`{{secret "pw"}}`, 3)))
	service := &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "web", Labels: map[string]string{"tier": "gold"},
		Task: &api.TaskSpec{Image: "nginx", Configs: []*api.SecretReference{{SecretName: "conf"}}}}}
	refused("CreateService", service, warden.CodeInvalid, `config "conf": line 1`, "no secret with this target")
	service.Spec.Task.Secrets = []*api.SecretReference{{SecretName: "db", Target: "pw", Templated: true}}
	do[*api.ChangeReply](t, w.Server, "CreateService", service)
	if s := w.store.View().ServiceByName("web").Spec.Task; !s.Configs[0].Templated || s.Secrets[0].Templated || s.Templates || s.NewSetting() == "" || s.ServiceLabels["tier"] != "gold" {
		t.Errorf("the manager stored %v, want only the config marked as a template, and the labels", s)
	}

	refused("RotateConfig", &api.RotateSecretRequest{Reference: "conf", Data: []byte("{{")}, warden.CodeInvalid, "line 1")
	refused("RotateConfig", &api.RotateSecretRequest{Reference: "conf", Data: []byte(`{{secret "db"}}`)}, warden.CodeInvalid, "service web", "line 1")
	refused("RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: bytes.Repeat([]byte("hush"), 100<<10)}, warden.CodeTooLarge, "service web", `config "conf"`)
	do[*api.RotateSecretReply](t, w.Server, "RotateConfig", &api.RotateSecretRequest{Reference: "conf", Data: []byte("{{.Service.Labels.tier}}")})
}
