package main

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// named is an executor whose Start fails with its name, which shows who got the task.
type named struct {
	executor.Executor
	ability executor.Ability
}

func (n named) Ability(string) (executor.Ability, bool) { return n.ability, true }

func (n named) Start(context.Context, executor.Spec) (executor.Task, error) {
	return nil, errors.New(n.ability.Executor)
}

// An engine cannot run images from files, so they stay with the process executor when an engine is
// installed.
func TestImagesFromFilesBesideAnEngine(t *testing.T) {
	t.Setenv("DOCKER_HOST", "unix://"+t.TempDir()+"/docker.sock")
	const file = "docker-archive:/srv/app.tar"
	for _, c := range []struct {
		chosen, image, want string
		kernelFails         bool // whether the process executor cannot run images
		lacksFiles          bool
	}{
		{"auto", file, "process", false, false}, {"auto", "oci:/srv/app", "process", true, true}, {"auto", "oci:1.2", "docker", true, false},
		{"docker", file, "docker", false, true}, {"process", "nginx", "process", false, false},
	} {
		b := both{c.chosen, named{ability: executor.Ability{Executor: "process", LacksFiles: c.kernelFails}}, named{ability: executor.Ability{Executor: "docker", LacksFiles: true}}, new(atomic.Bool)}
		if _, got := b.Start(t.Context(), executor.Spec{Program: taskspec.Program{Image: c.image}}); got.Error() != c.want {
			t.Errorf("--executor %s starts %s on %v, want %s", c.chosen, c.image, got, c.want)
		}
		if a, _ := b.Ability(warden.KindImage); a.LacksFiles != c.lacksFiles {
			t.Errorf("--executor %s: LacksFiles = %t, want %t", c.chosen, a.LacksFiles, c.lacksFiles)
		}
	}
}
