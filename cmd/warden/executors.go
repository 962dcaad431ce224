package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/docker"
	"warden/executor/mounts"
)

// answerTime is how long the start waits for the Docker Engine to say what it can do. One that comes later is noticed, too.
const answerTime = 2 * time.Second

// dockerDir is the docker executor's part of the folder of tasks.
const dockerDir = "docker"

// volumesDir is the part of the folder of tasks that has the node's volumes.
const volumesDir = ".volumes"

// newExecutor opens the executor that was chosen; auto is both. An executor that was not chosen is opened as well where tasks of it are
// left: they are adopted like all others. dir is the folder of tasks. Until ctx ends, the Docker Engine is watched.
func (o options) newExecutor(ctx context.Context, dir string, logger *slog.Logger) (executor.Executor, error) {
	logger = logger.With("part", "executor")
	auto := o.executor == "auto"
	node := o.node(dir)
	open := map[string]func() (executor.Executor, error){
		"process": func() (executor.Executor, error) { return newProcess(dir, node, logger) },
		"docker": func() (executor.Executor, error) {
			options := []docker.Option{docker.WithNode(node)}
			if o.executor != "docker" {
				options = append(options, docker.LateGate)
			}
			// The very binary that runs, also where an upgrade has put another in its place.
			e, err := docker.New(filepath.Join(dir, dockerDir), "/proc/self/exe", cmp.Or(os.Getenv("DOCKER_HOST"), docker.DefaultHost), logger, options...)
			if err != nil {
				return nil, err
			}
			bounded, cancel := context.WithTimeout(ctx, answerTime)
			defer cancel()
			if err := e.Look(bounded); errors.Is(err, docker.ErrPodman) && o.executor == "docker" {
				return nil, err
			}
			go e.Watch(ctx) // ends with ctx
			return e, nil
		},
	}
	if open[o.executor] == nil && !auto {
		return nil, warden.Errorf(warden.CodeUsage, "reading --executor", "%q is not auto, docker or process", o.executor)
	}
	all := both{chosen: o.executor}
	for _, x := range []struct {
		name, dir string
		opened    *executor.Executor
	}{{"process", dir, &all.process}, {"docker", filepath.Join(dir, dockerDir), &all.docker}} {
		left := hasTasks(x.dir)
		if !auto && o.executor != x.name && !left {
			continue
		}
		e, err := open[x.name]()
		switch {
		case err == nil:
			*x.opened = e
		case !auto || left:
			return nil, err
		default:
			logger.Warn("cannot run tasks with this executor", "executor", x.name, "error", err, "hint", warden.HintOf(err))
		}
	}
	switch {
	case all.process == nil && all.docker == nil:
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, "opening an executor", "neither the process executor nor the docker executor can run tasks here"), "the daemon's log says why")
	case all.process == nil:
		return all.docker, nil
	case all.docker == nil:
		return all.process, nil
	case !auto:
		logger.Warn("adopting tasks that the other executor started before --executor changed")
	}
	return all, nil
}

// node returns what tasks can have of this node. Volumes are the same for both executors, so that a service finds its data whichever runs it.
func (o options) node(tasks string) mounts.Node {
	engine := strings.TrimPrefix(cmp.Or(os.Getenv("DOCKER_HOST"), docker.DefaultHost), "unix://")
	return mounts.Node{Volumes: filepath.Join(tasks, volumesDir), Guarded: []string{filepath.Dir(tasks), o.socket, engine}}
}

// RemoveVolume deletes a volume, as executor.Volumes says.
func (b both) RemoveVolume(ctx context.Context, name string) error {
	return b.process.(executor.Volumes).RemoveVolume(ctx, name)
}

// hasTasks reports whether an executor has left tasks in its folder.
func hasTasks(dir string) bool {
	entries, _ := os.ReadDir(dir) // one that is not there has none
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && warden.ValidID(e.Name()) })
}

// both are the two executors of one node. With auto, images are for the node's Docker Engine, where it has one, and all else is for the process executor;
// else the chosen one starts all tasks, and those of the other are only adopted.
type both struct {
	chosen          string
	process, docker executor.Executor
}

// starter returns the executor that starts tasks of this kind of image.
func (b both) starter(kind string) executor.Executor {
	if b.chosen == "docker" || b.chosen == "auto" && kind == warden.KindImage && hasEngine() {
		return b.docker
	}
	return b.process
}

// hasEngine reports whether the node has a Docker Engine, or is to have one. Its images wait for one that is down: it may have them, and the logins for
// them.
func hasEngine() bool {
	_, err := os.Stat(strings.TrimPrefix(docker.DefaultHost, "unix://"))
	return err == nil || os.Getenv("DOCKER_HOST") != ""
}

// Name returns the chosen one's name; with auto "docker" while an engine answers.
func (b both) Name() string {
	if a, _ := b.docker.Ability(warden.KindImage); b.chosen == "auto" && a.Trouble != "" {
		return b.process.Name()
	}
	return b.starter(warden.KindImage).Name()
}

// SecretMounts returns how secrets come to tasks.
func (b both) SecretMounts() string { return b.starter(warden.KindHost).SecretMounts() }

// Ability returns that of the executor which starts tasks of this kind of image.
func (b both) Ability(kind string) (executor.Ability, bool) { return b.starter(kind).Ability(kind) }

// Start starts the task on the executor that runs its image.
func (b both) Start(ctx context.Context, spec executor.Spec) (executor.Task, error) {
	return b.starter(warden.KindOf(spec.Image)).Start(ctx, spec)
}

// Adopt returns the tasks of both.
func (b both) Adopt(ctx context.Context) ([]executor.Task, error) {
	tasks, err := b.process.Adopt(ctx)
	if err != nil {
		return nil, err
	}
	more, err := b.docker.Adopt(ctx)
	tasks = append(tasks, more...)
	slices.SortFunc(tasks, func(a, b executor.Task) int { return strings.Compare(a.ID(), b.ID()) })
	return tasks, err
}
