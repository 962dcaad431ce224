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
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/executor/docker"
	"warden/executor/mounts"
	"warden/executor/process"
	"warden/internal/durable"
	"warden/internal/host"
	"warden/internal/running/protection"
	"warden/taskspec"
)

// answerTime is how long the daemon waits at its start for the Docker Engine to report its
// capabilities. An engine that answers later is still detected.
const answerTime = 2 * time.Second

// defaultEngine is the address of the Docker Engine if DOCKER_HOST is not set. Tests change it.
var defaultEngine = docker.DefaultHost

// dockerDir is the docker executor's subfolder of the tasks folder.
const dockerDir = "docker"

// volumesDir is the subfolder of the tasks folder that holds the node's volumes.
const volumesDir = ".volumes"

// newExecutor opens the executor that --executor names, or both for "auto". It also opens the other
// executor if that one has left tasks behind, so that these tasks are adopted too. dir is the tasks
// folder. The Docker Engine and the replaced data of volumes are watched until ctx ends.
func (o options) newExecutor(ctx context.Context, dir string, logger *slog.Logger) (executor.Executor, error) {
	logger = logger.With("part", "executor")
	auto := o.executor == "auto"
	node := o.node(dir)
	open := map[string]func() (executor.Executor, error){
		"process": func() (executor.Executor, error) { return newProcess(dir, node, logger, o.mirrors...) },
		"docker": func() (executor.Executor, error) {
			options := []docker.Option{docker.WithNode(node)}
			if o.executor != "docker" {
				options = append(options, docker.LateGate)
			}
			if auto && os.Getenv("DOCKER_HOST") == "" {
				options = append(options, docker.Optional)
			}
			gate, _ := process.Self(logger)
			// Without the helper, use the running binary, even if an upgrade has replaced its file.
			if !strings.HasPrefix(gate, "/proc/self/") {
				gate = "/proc/self/exe"
			}
			e, err := docker.New(filepath.Join(dir, dockerDir), gate, cmp.Or(os.Getenv("DOCKER_HOST"), defaultEngine), logger, options...)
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
	if os.Geteuid() != 0 {
		return newNoTasks(dir, logger)
	}
	if err := node.Sweep(); err != nil {
		logger.Warn("could not delete a partly created or partly removed volume", "error", err)
	}
	go node.Tend(ctx, api.ReplacedKept, logger) // ends with ctx
	all := both{chosen: o.executor, triedFiles: new(atomic.Bool)}
	for _, x := range []struct {
		name, dir string
		opened    *executor.Executor
	}{{"process", dir, &all.process}, {"docker", filepath.Join(dir, dockerDir), &all.docker}} {
		left := host.HasTasks(x.dir)
		if !auto && o.executor != x.name && !left {
			continue
		}
		e, err := open[x.name]()
		switch {
		case err == nil:
			*x.opened = e
		case durable.IsFull(err): // Otherwise the daemon would lack this executor until a restart.
			return nil, warden.Hint(err, "make room on the disk of "+dir+", and start the daemon again. "+
				"If Warden's own data fills the disk, the manual's page \"Disk space\" says what you may delete")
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

// node returns where this node keeps volumes, and which host paths are guarded against mounts. Both
// executors share the volumes, so that a service finds its data whichever executor runs it.
func (o options) node(tasks string) mounts.Node {
	guarded := append([]string{filepath.Dir(tasks), placeOf(o.socket), engineSocket()}, o.docker.guarded()...)
	if o.guard.keyFile != "" {
		guarded = append(guarded, placeOf(o.guard.keyFile))
	}
	return mounts.Node{Volumes: filepath.Join(tasks, volumesDir), Guarded: slices.Compact(guarded), Hidden: o.credentialPaths()}
}

// settingsDir holds the daemon's variables, and by default the PINs for an HSM.
const settingsDir = "/etc/warden"

// credentialPaths returns the paths outside the state directory that hold the host's credentials.
func (o options) credentialPaths() []string {
	paths := []string{settingsDir}
	// The folder of the PINs may be a symlink that leads out of settingsDir.
	for _, path := range []string{cmp.Or(os.Getenv("WARDEN_KMS_PIN_DIR"), settingsDir+"/pins"), o.discovery.tokenFile, o.logTLSDir} {
		if path != "" {
			paths = append(paths, placeOf(path))
		}
	}
	return paths
}

// RemoveVolume implements executor.Volumes.
func (b both) RemoveVolume(ctx context.Context, name string) error {
	return b.process.(executor.Volumes).RemoveVolume(ctx, name)
}

// both combines the two executors of a node. With "auto", the Docker Engine runs the images of
// registries if the node has an engine, and the process executor runs everything else. Otherwise
// the chosen executor starts all tasks, and the other one only adopts its existing tasks.
type both struct {
	chosen          string
	process, docker executor.Executor
	triedFiles      *atomic.Bool // whether a task with an image from a file has come to this node
}

// starter returns the executor that starts tasks of this kind of image.
func (b both) starter(kind string) executor.Executor {
	if b.chosen == "docker" || b.chosen == "auto" && kind == warden.KindImage && b.hasEngine() {
		return b.docker
	}
	return b.process
}

// hasEngine reports whether the node remembers a Docker Engine, the engine's socket exists, or
// DOCKER_HOST is set. The engine need not be running. Tasks with images wait for an engine that is
// down, because a name may stand for one image in the engine and for another in the registry.
func (b both) hasEngine() bool {
	_, err := os.Stat(engineSocket())
	return err == nil || os.Getenv("DOCKER_HOST") != "" || b.remembersEngine()
}

func (b both) remembersEngine() bool {
	e, able := b.docker.(interface{ HasEngine() bool })
	return able && e.HasEngine()
}

// Name returns the name of the chosen executor. With "auto", that is "docker" once an engine
// has answered, and "process" before.
func (b both) Name() string {
	if a, _ := b.docker.Ability(warden.KindImage); b.chosen == "auto" && a.Trouble != "" && !b.remembersEngine() {
		return b.process.Name()
	}
	return b.starter(warden.KindImage).Name()
}

// SecretMounts returns how secrets are mounted into tasks.
func (b both) SecretMounts() string { return b.starter(warden.KindHost).SecretMounts() }

// DroppedProtections implements protection.Reporter. The docker executor drops none: it refuses a
// task that its engine cannot limit.
func (b both) DroppedProtections() map[string]string {
	return b.process.(protection.Reporter).DroppedProtections()
}

// Ability returns the ability of the executor that starts tasks of this kind of image.
func (b both) Ability(kind string) (executor.Ability, bool) {
	a, able := b.starter(kind).Ability(kind)
	if b.chosen == "auto" && b.starter(kind) == b.docker {
		// Finding out takes a trial task, and most nodes with an engine never get an image from a
		// file. The first such task therefore serves as the trial.
		if a.LacksFiles = false; b.triedFiles.Load() {
			own, runs := b.process.Ability(kind)
			a.LacksFiles = !runs || own.LacksFiles
		}
		if _, err := os.Stat(engineSocket()); err != nil && a.Trouble != "" && os.Getenv("DOCKER_HOST") == "" {
			a.Trouble += "; start it, or run `warden forget-engine` on the node if it is gone for good"
		}
	}
	return a, able
}

// runner returns the executor that runs the image.
func (b both) runner(image string) executor.Executor {
	if b.chosen == "auto" && taskspec.IsFile(image) {
		return b.process
	}
	return b.starter(warden.KindOf(image))
}

// Start starts the task on the executor that runs its image.
func (b both) Start(ctx context.Context, spec executor.Spec) (executor.Task, error) {
	if taskspec.IsFile(spec.Image) {
		defer b.triedFiles.Store(true)
	}
	return b.runner(spec.Image).Start(ctx, spec)
}

// Pull implements executor.Puller.
func (b both) Pull(ctx context.Context, spec executor.Spec) error {
	return b.runner(spec.Image).(executor.Puller).Pull(ctx, spec)
}

// Adopt returns the tasks of both executors, sorted by ID.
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
