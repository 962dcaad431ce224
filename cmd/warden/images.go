package main

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"warden"
	"warden/executor"
	"warden/executor/health"
	"warden/executor/mounts"
	"warden/executor/process"
	"warden/image"
	"warden/internal/durable"
)

// imagesDir is the subfolder of the tasks folder that holds the images of the process executor.
const imagesDir = "images"

// images adapts an image.Store for the process executor.
type images struct {
	store  *image.Store
	logger *slog.Logger
}

// Get returns the image of a task.
func (i images) Get(ctx context.Context, spec executor.Spec) (process.Unpacked, error) {
	get := i.store.Get
	// An inherited mode can close a folder that the program of an older service has always entered.
	if spec.Container.Edition < warden.FirstEdition {
		get = i.store.GetPlain
	}
	img, err := get(ctx, spec.Image, spec.Login)
	if err != nil {
		return process.Unpacked{}, err
	}
	if why := img.Unconfirmed; why != nil {
		i.logger.Warn("using the node's copy of an image, because its registry did not confirm the tag", "task_id", spec.TaskID, "image", spec.Image, "digest", img.Digest, "error", why)
	}
	c := img.Config
	return process.Unpacked{Layers: img.Layers, Entrypoint: c.Entrypoint, Command: c.Cmd, Env: c.Env, User: c.User, Workdir: c.WorkingDir, StopSignal: c.StopSignal,
		Health: health.OfImage(img.Health), Shell: c.Shell, Volumes: slices.Sorted(maps.Keys(c.Volumes)), Exposed: slices.Collect(maps.Keys(c.ExposedPorts)), Hold: img.Hold()}, nil
}

// newProcess opens the process executor with the images of the node.
func newProcess(dir string, node mounts.Node, logger *slog.Logger, mirrors ...string) (executor.Executor, error) {
	helper, err := process.Self(logger)
	if err != nil {
		return nil, err
	}
	process.DeleteEndedLayers(dir, logger) // The image store needs room, too.
	store, err := image.Open(filepath.Join(dir, imagesDir))
	if durable.IsFull(err) {
		return nil, err
	}
	if err != nil { // Programs of the host can run without an image store.
		why := err.Error()
		if hint := warden.HintOf(err); hint != "" {
			why += "; " + hint
		}
		return process.New(dir, helper, logger, process.WithNode(node), process.WithoutImages(why))
	}
	store.UseMirrors(mirrors)
	store.UseLogger(logger)
	e, err := process.New(dir, helper, logger, process.WithNode(node), process.WithImages(images{store, logger}))
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return imaged{e, store}, nil
}

// imaged is the process executor of a node that can run images.
type imaged struct {
	*process.Executor
	store *image.Store
}

// ListImages returns the images of the node.
func (i imaged) ListImages(context.Context) ([]executor.Image, error) {
	all, err := i.store.List()
	return listed(all), err
}

// PruneImages implements executor.Images.
func (i imaged) PruneImages(_ context.Context, keep []string) ([]executor.Image, int64, error) {
	removed, freed, err := i.store.Prune(func(i image.Info) bool { return slices.ContainsFunc(keep, i.Is) })
	return listed(removed), freed, err
}

func listed(all []image.Info) []executor.Image {
	out := make([]executor.Image, len(all))
	for i, of := range all {
		out[i] = executor.Image{ID: of.Digest, Names: of.Names, Size: of.Size, Used: of.Used, InUse: of.InUse}
	}
	return out
}

// images returns the executors that can list the node's images. A node with a Docker Engine
// includes the process executor, which may have images from before the engine was installed.
func (b both) images() (all []executor.Images) {
	for _, e := range []executor.Executor{b.process, b.docker} {
		if i, able := e.(executor.Images); able && (e != b.docker || b.starter(warden.KindImage) == e) {
			all = append(all, i)
		}
	}
	return all
}

// ListImages returns the images of both executors.
func (b both) ListImages(ctx context.Context) (all []executor.Image, err error) {
	for _, i := range b.images() {
		found, lerr := i.ListImages(ctx)
		all, err = append(all, found...), errors.Join(err, lerr)
	}
	return all, err
}

// PruneImages removes images of both executors.
func (b both) PruneImages(ctx context.Context, keep []string) (removed []executor.Image, freed int64, err error) {
	for _, i := range b.images() {
		gone, bytes, perr := i.PruneImages(ctx, keep)
		removed, freed, err = append(removed, gone...), freed+bytes, errors.Join(err, perr)
	}
	return removed, freed, err
}
