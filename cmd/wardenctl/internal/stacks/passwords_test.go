package stacks

import (
	"fmt"
	"testing"

	"warden/api"
)

func TestOnlyCopies(t *testing.T) {
	secret := func(name string, recipe *api.SecretRecipe, job string) *api.Line {
		s := &api.Secret{Id: name, Name: name, Recipe: recipe}
		return &api.Line{Object: &api.Object{Of: &api.Object_Secret{Secret: s}}, Renewal: &api.Renewal{Job: job}}
	}
	secrets := []*api.Line{secret("generated", &api.SecretRecipe{}, ""), secret("made", nil, "job"), secret("supplied", nil, ""),
		secret("unused", &api.SecretRecipe{}, "")}
	used := []*api.SecretReference{{SecretId: "generated"}, {SecretId: "made"}, {SecretId: "supplied"}, {SecretId: "external"}}
	volume := []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data"}}
	services := []*api.Service{
		{Spec: &api.ServiceSpec{Name: "db", Task: &api.TaskSpec{Secrets: used, Mounts: volume}}},
		{Spec: &api.ServiceSpec{Name: "web", Task: &api.TaskSpec{Secrets: used}}},
	}
	if got, want := fmt.Sprint(onlyCopies(services, secrets)), "map[db:[generated made]]"; got != want {
		t.Errorf("onlyCopies = %s, want %s", got, want)
	}
}
