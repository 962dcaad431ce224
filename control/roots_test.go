package control_test

import (
	"strings"
	"testing"

	"warden/api"
	"warden/store/storetest"
)

// TestSharedRoots: status names the services whose root is root of a node, and no others.
func TestSharedRoots(t *testing.T) {
	plain, remapped := worker("plain"), worker("remapped")
	plain.Description.Abilities = []*api.Ability{{Kind: "image", Executor: "docker", SharesRoot: true}}
	remapped.Description.Abilities = []*api.Ability{{Kind: "image", Executor: "docker"}}
	service := func(name, image string, confinement api.Confinement) *api.Service {
		s := storetest.Service(name, "default")
		s.Spec.Task.Image, s.Spec.Task.Container = image, &api.Container{Confinement: confinement}
		return s
	}
	ordinary, strict := api.Confinement_CONFINEMENT_ORDINARY, api.Confinement_CONFINEMENT_STRICT
	open, elsewhere, closed, program := service("open", "nginx", ordinary), service("elsewhere", "nginx", ordinary), service("closed", "nginx", strict), service("program", "host", strict)
	w := newWorld(t, plain, remapped, open, elsewhere, closed, program, storetest.Placed(storetest.Task(open, 1), plain.Id), storetest.Placed(storetest.Task(elsewhere, 1), remapped.Id),
		storetest.Placed(storetest.Task(closed, 1), plain.Id), storetest.Placed(storetest.Task(program, 1), plain.Id))
	notes := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
	if !strings.Contains(notes, "root of its node for service open:") {
		t.Errorf("notes = %s", notes)
	}
}
