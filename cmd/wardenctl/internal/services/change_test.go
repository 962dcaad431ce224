package services

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/dockerview"
)

func TestUpdatePrunesDockerFields(t *testing.T) {
	const driver, action, consistency = "TaskTemplate.LogDriver.Name", "RollbackConfig.FailureAction", `TaskTemplate.ContainerSpec.Mounts["/data"].Consistency`
	for flag, gone := range map[string]string{"--replicas=2": "", "--log-driver=local": driver, "--rollback-failure-action=pause": action,
		"--mount-rm=/data": consistency} {
		spec := &api.ServiceSpec{
			Task:         &api.TaskSpec{Image: "nginx", Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data"}}},
			DockerFields: map[string]string{driver: "json-file", "RollbackConfig": "stated", action: "rollback", consistency: "cached"},
		}
		want := maps.Clone(spec.DockerFields)
		delete(want, gone)
		cmd := &cobra.Command{}
		u := newServiceChange(&cli.Run{}, cmd, false)
		if err := cmd.ParseFlags([]string{flag}); err != nil {
			t.Fatal(err)
		}
		u.apply(spec, nil, nil)
		if u.pruneDockerFields(spec); !maps.Equal(spec.DockerFields, want) {
			t.Errorf("after %s, the stored fields are %q, want %q", flag, slices.Sorted(maps.Keys(spec.DockerFields)),
				slices.Sorted(maps.Keys(want)))
		}
	}
}

// TestChooseInit checks what --init stores, as inspect shows it.
func TestChooseInit(t *testing.T) {
	shown := regexp.MustCompile(`"Init":\w+`)
	for _, c := range []struct {
		flag    string
		current *api.TaskSpec
		want    string
	}{
		{"", nil, ""},
		{"--init", nil, `"Init":true`},
		{"--init=false", nil, `"Init":false`},
		{"--init", &api.TaskSpec{}, ""},
		{"--init", &api.TaskSpec{Edition: warden.FirstEdition}, `"Init":true`},
		{"--init", &api.TaskSpec{Container: &api.Container{Init: api.Init_INIT_NEVER}}, `"Init":true`},
		{"--init=false", &api.TaskSpec{}, `"Init":false`},
	} {
		run := &cli.Run{}
		cmd := createCommand(run)
		cmd.ResetFlags()
		u := newServiceChange(run, cmd, c.current == nil)
		if err := cmd.Flags().Parse(strings.Fields(c.flag)); err != nil {
			t.Fatal(err)
		}
		spec := &api.TaskSpec{}
		if c.current != nil {
			spec = api.Clone(c.current)
		}
		u.chooseInit(spec, c.current)
		b, err := json.Marshal(dockerview.TaskSpec(spec))
		if got := shown.FindString(string(b)); err != nil || got != c.want {
			t.Errorf("%q on %v gave %q, %v, want %q", c.flag, c.current, got, err, c.want)
		}
	}
}

func TestMissingGenericResourceOfServiceWithoutResources(t *testing.T) {
	cmd, spec := &cobra.Command{}, &api.ServiceSpec{Task: &api.TaskSpec{}}
	u := newServiceChange(&cli.Run{}, cmd, false)
	if err := cmd.ParseFlags([]string{"--generic-resource-rm=gpu"}); err != nil {
		t.Fatal(err)
	}
	if missing := u.place(spec); !slices.Equal(missing, []string{"generic resource gpu"}) || spec.Task.Resources != nil {
		t.Errorf("place() = %q, with the resources %v; want the missing gpu, and no resources", missing, spec.Task.Resources)
	}
}

// The test repeats its calls, because Go iterates over a map in another order each time.
func TestSeveralFaultsGiveTheSameMessageEachTime(t *testing.T) {
	const mount = "target=/a,tmpfs-size=1m,bind-nonrecursive,tmpfs-mode=700"
	for range 100 {
		if _, err := parseMount(mount); err == nil || err.Error() != "bind-nonrecursive is not for type=volume" {
			t.Fatalf("parseMount(%q) = %v, want the refusal of bind-nonrecursive", mount, err)
		}
	}
}
