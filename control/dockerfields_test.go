package control_test

import (
	"maps"
	"strings"
	"testing"

	"warden"
	"warden/api"
)

func TestDockerFieldsAreStored(t *testing.T) {
	fields := map[string]string{"TaskTemplate.LogDriver.Name": "json-file"}
	request := task(func(*api.TaskSpec) {})
	request.Spec.DockerFields = fields
	name := request.Spec.Name

	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "CreateService", request)
	before := w.store.View().ServiceByName(name)
	if !maps.Equal(before.Spec.DockerFields, fields) {
		t.Errorf("docker_fields = %q, want %q", before.Spec.DockerFields, fields)
	}
	update := func(value string) error {
		spec := api.Clone(before.Spec)
		spec.DockerFields = map[string]string{"a": value}
		_, err := call(t.Context(), w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: name, Version: before.Meta.Version, Spec: spec})
		return err
	}
	wantError(t, "one byte too many", update(strings.Repeat("x", 64<<10)), warden.CodeTooLarge, "fields without effect", "leave out")
	wantError(t, "a control character", update("\x1b"), warden.CodeInvalid, "control characters", "")
	if err := update(strings.Repeat("x", 64<<10-1)); err != nil {
		t.Fatalf("UpdateService with docker_fields at the limit = %v", err)
	}
	if after := w.store.View().ServiceByName(name); after.SpecVersion != before.SpecVersion || after.UpdateStatus.Index != before.UpdateStatus.Index {
		t.Errorf("a change of docker_fields began an update of the tasks: %v", after.UpdateStatus)
	}
}

func TestNoNewPrivilegesIsAccepted(t *testing.T) {
	request := task(func(s *api.TaskSpec) { s.Container = &api.Container{NoNewPrivileges: true} })
	do[*api.ChangeReply](t, newWorld(t).Server, "CreateService", request)
}
