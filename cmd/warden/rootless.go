package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"

	"warden"
	"warden/executor"
	"warden/internal/host"
	"warden/internal/placing/rootless"
)

// noTasks is the executor of a daemon that an ordinary user has started.
type noTasks struct{ volumes string }

// newNoTasks refuses a folder with tasks, which would keep running with nobody to stop them.
func newNoTasks(dir string, logger *slog.Logger) (executor.Executor, error) {
	if host.HasTasks(dir) || host.HasTasks(filepath.Join(dir, dockerDir)) {
		return nil, warden.Hint(warden.Errorf(warden.CodePermissions, "starting without root", "%s holds tasks", dir),
			"give the state directory back to root, start the daemon as root, and see `warden convert --help`")
	}
	logger.Info("running without root: this node can be a manager, but runs no tasks and answers no published port", "uid", os.Geteuid())
	return noTasks{filepath.Join(dir, volumesDir)}, nil
}

func (noTasks) Name() string         { return rootless.Executor }
func (noTasks) SecretMounts() string { return "" }

// Ability reports trouble for every kind. A leader assumes that a node which reports no ability at
// all is old, and can run everything.
func (noTasks) Ability(kind string) (executor.Ability, bool) {
	return executor.Ability{Kind: kind, Executor: rootless.Executor, Trouble: rootless.Why, LacksFiles: true, LacksBridge: true}, true
}

func (noTasks) Start(_ context.Context, spec executor.Spec) (executor.Task, error) {
	return nil, warden.Errorf(warden.CodeInvalid, "starting task "+spec.TaskID, "the node runs no tasks, because %s", rootless.Why)
}

func (noTasks) Adopt(context.Context) ([]executor.Task, error) { return nil, nil }

// ListImages implements executor.Images, so that the commands that ask all nodes succeed.
func (noTasks) ListImages(context.Context) ([]executor.Image, error) { return nil, nil }

func (noTasks) PruneImages(context.Context, []string) ([]executor.Image, int64, error) {
	return nil, 0, nil
}

// RemoveVolume implements executor.Volumes. A restored manager can have the records of volumes
// whose data stayed on the lost host.
func (n noTasks) RemoveVolume(_ context.Context, name string) error {
	if _, err := os.Lstat(filepath.Join(n.volumes, name)); os.IsNotExist(err) {
		return nil
	}
	return warden.Errorf(warden.CodeUnsupported, "removing volume "+name, "the node cannot delete the data, because %s", rootless.Why)
}
