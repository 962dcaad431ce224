package docker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/internal/durable"
)

// ListImages returns all images of the engine, as docker images does.
func (e *Executor) ListImages(ctx context.Context) (all []executor.Image, err error) {
	err = e.engine.call(ctx, callTime, "listing images", func(ctx context.Context, cli *client.Client) error {
		found, err := cli.ImageList(ctx, client.ImageListOptions{})
		if err != nil {
			return err
		}
		containers, err := cli.ContainerList(ctx, client.ContainerListOptions{All: true})
		if err != nil {
			return err
		}
		used := map[string]bool{}
		for _, c := range containers.Items {
			used[c.ImageID] = true
		}
		all = nil
		for _, i := range found.Items {
			names := onlyTags(i.RepoTags)
			if len(names) == 0 {
				names = i.RepoDigests
			}
			names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "<none>:<none>" || name == "<none>@<none>" })
			all = append(all, executor.Image{ID: i.ID, Names: names, Size: i.Size, InUse: used[i.ID]})
		}
		return nil
	})
	return all, err
}

// onlyTags returns the entries of an image's RepoTags that really are tags. With the containerd
// image store, which is the default of Engine 29, the list also has names such as "nginx@sha256:…".
func onlyTags(repoTags []string) []string {
	return slices.DeleteFunc(slices.Clone(repoTags), func(name string) bool { return strings.Contains(name, "@") })
}

// broughtDir is the subdirectory of the state directory that records the images that were pulled
// for tasks. Each file is named after an image ID and contains the image's only name in the engine.
const broughtDir = ".images"

// brought records that img was pulled for a task, so that PruneImages may remove it. Tagged images
// are not recorded because someone else may be using them: people and other programs pull by tag,
// and so does Warden if a service has no digest. If the record cannot be written, the image stays
// on the node.
func (e *Executor) brought(img image) {
	if len(img.tags) > 0 || len(img.digests) != 1 {
		return
	}
	dir := filepath.Join(e.dir, broughtDir)
	err := durable.MkdirPrivate(dir)
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, strings.TrimPrefix(img.ID, "sha256:")), []byte(img.digests[0]), 0o600)
	}
	if err != nil {
		e.logger.Warn("could not record a pulled image, so it will not be pruned; remove it with docker image rm", "image", img.digests[0], "error", err)
	}
}

// makeRoom removes all images that PruneImages may remove. It does not stop earlier, because the
// engine does not say how much space a pull needs.
func (e *Executor) makeRoom(ctx context.Context) {
	removed, _, err := e.PruneImages(ctx, nil)
	if err != nil {
		e.logger.Warn("could not remove unused images", "error", err)
	}
	for _, i := range removed {
		e.logger.Info("removed an unused image, because a pull lacks space", "digest", i.ID, "names", i.Names)
	}
}

// PruneImages removes the images that were pulled for tasks, unless keep lists them, a container or
// a starting task uses them, or they have been given another name since. It always reports 0 freed
// bytes, because the engine does not provide that number.
func (e *Executor) PruneImages(ctx context.Context, keep []string) (removed []executor.Image, _ int64, err error) {
	e.pulls.pruning.Lock()
	defer e.pulls.pruning.Unlock()
	dir := filepath.Join(e.dir, broughtDir)
	notes, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, warden.Recode(warden.CodeInternal, "removing images", err)
	}
	for _, n := range notes {
		id, path := "sha256:"+n.Name(), filepath.Join(dir, n.Name())
		name, err := os.ReadFile(path)
		if err != nil {
			return removed, 0, warden.Recode(warden.CodeInternal, "removing images", err)
		}
		_, digest, _ := strings.Cut(string(name), "@")
		if e.pulls.wants(digest) || slices.ContainsFunc(keep, func(k string) bool { return strings.HasSuffix(k, "@"+digest) }) {
			continue
		}
		img, err := e.engine.lookUp(ctx, id)
		if err == nil && len(img.tags) == 0 && slices.Equal(img.digests, []string{string(name)}) {
			err = e.engine.removeImage(ctx, id)
			// A container uses the image, or another image is built on it.
			if warden.CodeOf(err) == warden.CodeConflict {
				continue
			}
			if err == nil {
				removed = append(removed, executor.Image{ID: id, Names: img.digests})
				e.pulls.pauses.Forget(errDiskFull)
			}
		}
		if err != nil && warden.CodeOf(err) != warden.CodeNotFound {
			return removed, 0, err
		}
		// The image is gone or someone else has named it, so delete its record.
		if err := os.Remove(path); err != nil {
			return removed, 0, warden.Recode(warden.CodeInternal, "removing images", err)
		}
	}
	return removed, 0, nil
}

// removeImage removes an unused image. Errors: CodeConflict if the image is in use.
func (e *engine) removeImage(ctx context.Context, id string) error {
	return e.call(ctx, callTime, "removing image "+id, func(ctx context.Context, cli *client.Client) error {
		_, err := cli.ImageRemove(ctx, id, client.ImageRemoveOptions{})
		return err
	})
}
