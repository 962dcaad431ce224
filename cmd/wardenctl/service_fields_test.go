package main

import (
	"maps"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"warden/api"
)

func TestUpdatePrunesDockerFields(t *testing.T) {
	const driver, action, consistency = "TaskTemplate.LogDriver.Name", "RollbackConfig.FailureAction", `TaskTemplate.ContainerSpec.Mounts["/data"].Consistency`
	for flag, gone := range map[string]string{"--replicas=2": "", "--log-driver=local": driver, "--rollback-failure-action=pause": action, "--mount-rm=/data": consistency} {
		spec := &api.ServiceSpec{
			Task:         &api.TaskSpec{Image: "nginx", Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data"}}},
			DockerFields: map[string]string{driver: "json-file", "RollbackConfig": "stated", action: "rollback", consistency: "cached"},
		}
		want := maps.Clone(spec.DockerFields)
		delete(want, gone)
		cmd := &cobra.Command{}
		u := newServiceChange(&cli{}, cmd, false)
		if err := cmd.ParseFlags([]string{flag}); err != nil {
			t.Fatal(err)
		}
		u.apply(spec, nil, nil)
		if u.pruneDockerFields(spec); !maps.Equal(spec.DockerFields, want) {
			t.Errorf("after %s, the stored fields are %q, want %q", flag, slices.Sorted(maps.Keys(spec.DockerFields)), slices.Sorted(maps.Keys(want)))
		}
	}
}
