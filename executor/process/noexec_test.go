package process_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
	"warden/test/testcluster"
)

// topped adds a top layer to each image.
type topped struct {
	images
	layer string
}

func (all topped) Get(ctx context.Context, spec executor.Spec) (process.Unpacked, error) {
	img, err := all.images.Get(ctx, spec)
	img.Layers = append(slices.Clip(img.Layers), all.layer)
	return img, err
}

// TestNoexec runs an image whose program cp is stored beside the state, on a mount with noexec.
func TestNoexec(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	dir := t.TempDir()
	all := topped{sharedImages(t), filepath.Join(dir, "layer")}
	conformance.Harden(t, dir)
	cp, err := os.ReadFile("/usr/bin/cp")
	if err := errors.Join(err, os.MkdirAll(all.layer+"/usr/bin", 0o755), testcluster.WriteProgram(all.layer+"/usr/bin/cp", cp)); err != nil {
		t.Fatal(err)
	}
	e := openWith(t, self, filepath.Join(dir, "tasks"), process.WithImages(all), process.WithLayerBytes(64<<20))
	conformance.Hardened(t, e, imageHost())
}
