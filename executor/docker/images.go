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
			names := i.RepoTags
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

// broughtDir is the part of the state directory that has a file for each image that tasks brought to the engine: its name is the ID, and in it is the only name
// that the image has there.
const broughtDir = ".images"

// brought notes an image that was pulled for a task. One with a tag may be somebody else's: people and programs name theirs so, and Warden does where a service
// has no digest. If it cannot be noted, it stays on the node.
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
		e.logger.Warn("could not note that a task brought an image: only docker image rm removes it", "image", img.digests[0], "error", err)
	}
}

// PruneImages removes those images that tasks brought to the engine, that no container has, and that nobody has given another name since. What it frees the
// engine does not say.
func (e *Executor) PruneImages(ctx context.Context, keep []string) (removed []executor.Image, _ int64, err error) {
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
		if slices.ContainsFunc(keep, func(k string) bool { return strings.HasSuffix(k, "@"+digest) }) {
			continue
		}
		img, err := e.engine.lookUp(ctx, id)
		if err == nil && len(img.tags) == 0 && slices.Equal(img.digests, []string{string(name)}) {
			err = e.engine.removeImage(ctx, id)
			if warden.CodeOf(err) == warden.CodeConflict { // a container has it, or an image is built on it
				continue
			}
			if err == nil {
				removed = append(removed, executor.Image{ID: id, Names: img.digests})
			}
		}
		if err != nil && warden.CodeOf(err) != warden.CodeNotFound {
			return removed, 0, err
		}
		if err := os.Remove(path); err != nil { // it is gone, or somebody else's
			return removed, 0, warden.Recode(warden.CodeInternal, "removing images", err)
		}
	}
	return removed, 0, nil
}

// removeImage removes an image that nobody uses. Errors: CodeConflict where somebody does.
func (e *engine) removeImage(ctx context.Context, id string) error {
	return e.call(ctx, callTime, "removing image "+id, func(ctx context.Context, cli *client.Client) error {
		_, err := cli.ImageRemove(ctx, id, client.ImageRemoveOptions{})
		return err
	})
}
