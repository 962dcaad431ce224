package docker_test

import (
	"log/slog"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/docker"
	"warden/executor/mounts"
)

func TestHiddenPaths(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	conformance.RunHidden(t, func(hidden []string) executor.Executor {
		dir := tasksDir(t)
		e, err := docker.New(dir, self, l.host, slog.New(slog.DiscardHandler), docker.WithNode(mounts.Node{Hidden: hidden}))
		if err != nil {
			t.Fatalf("New() = %v", err)
		}
		return opened{e, l, dir}
	}, l.conforms(t))
}
