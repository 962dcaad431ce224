package fieldrule_test

import (
	"maps"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// Newer lists the fields that are set and that the given apply version does not know, also inside
// lists.
func TestNewer(t *testing.T) {
	spec := &api.ServiceSpec{Task: &api.TaskSpec{
		Edition: warden.EditionsVersion, Mounts: []*api.Mount{{Target: "/a"}}, Identity: &api.TaskIdentity{},
		Container: &api.Container{NoNewPrivileges: true, Stdin: api.Stdin_STDIN_OPEN},
	}}
	for version, want := range map[uint32]string{
		0: "no_new_privileges stdin identity", warden.DockerFieldsVersion: "stdin identity", warden.IdentityVersion: "",
	} {
		var got []string
		for _, f := range fieldrule.Newer(spec, version) {
			got = append(got, string(f.Name()))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("Newer(spec, %d) = %q, want %q", version, got, want)
		}
	}
	set := &api.AssignmentSet{PutTasks: []*api.Task{{}, {Bypassed: true}}}
	if got := fieldrule.Newer(set, warden.GuardVersion); len(got) != 1 {
		t.Errorf("Newer(a new field in a list) = %v, want that field", got)
	}
}

func TestDockerFields(t *testing.T) {
	got := maps.Collect(fieldrule.DockerFields(&api.ServiceSpec{}))
	for path, want := range map[string]string{
		"labels": "Labels", "task.container.workdir": "TaskTemplate.ContainerSpec.Dir", "name": "",
	} {
		if got[path] != want {
			t.Errorf("DockerFields()[%q] = %q, want %q", path, got[path], want)
		}
	}
}
