package process_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
	"warden/taskspec"
)

// TestIdentityInOddImages checks images that have no /run, or something else at /run/identity.
func TestIdentityInOddImages(t *testing.T) {
	t.Parallel()
	with := func(add func(run string) error) executor.Executor {
		layer := t.TempDir()
		if err := errors.Join(os.Chmod(layer, 0o755), add(layer+"/run")); err != nil {
			t.Fatal(err)
		}
		return openImages(t, self, process.WithImages(linked{images: sharedImages(t), layer: layer}))
	}
	whiteout := func(run string) error { return unix.Mknod(run, unix.S_IFCHR, 0) }
	conformance.IdentityMoved(t, with(whiteout), imageHost())
	conformance.IdentityBlocked(t, with(func(run string) error { return os.Symlink("/tmp", run) }), imageHost())
	conformance.IdentityBlocked(t, with(func(run string) error {
		return errors.Join(os.Mkdir(run, 0o755), os.WriteFile(run+"/identity", nil, 0o644))
	}), imageHost())
}

// shelled gives each image a shell of its own.
type shelled struct{ images }

func (s shelled) Get(ctx context.Context, spec executor.Spec) (process.Unpacked, error) {
	img, err := s.images.Get(ctx, spec)
	img.Shell = conformance.OwnShell
	return img, err
}

func TestReloadInOwnShellOnAFullDisk(t *testing.T) {
	t.Parallel()
	d := openSmallDiskWith(t, self, "64m", process.WithImages(shelled{sharedImages(t)}))
	conformance.ReloadInOwnShell(t, d.opened, imageHost(), func() { d.fill(t) })
}

// BenchmarkStartIdentity measures what an identity adds to a start; see
// conformance.MeasureIdentity.
func BenchmarkStartIdentity(b *testing.B) {
	e, err := process.New(filepath.Join(b.TempDir(), "tasks"), benchSelf(b), slog.New(slog.DiscardHandler), process.WithImages(images{conformance.NewImages(b)}))
	if err != nil {
		b.Fatal(err)
	}
	for _, image := range []string{process.Image, "debian"} {
		b.Run(image, func(b *testing.B) {
			conformance.MeasureIdentity(b, e, taskspec.Program{Image: image, Network: taskspec.NetworkNone, Command: []string{"sleep", "60"}})
		})
	}
}
