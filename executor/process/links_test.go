package process_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// linked adds a layer and volumes to each image.
type linked struct {
	images
	layer   string
	volumes []string
}

func (l linked) Get(ctx context.Context, spec executor.Spec) (process.Unpacked, error) {
	img, err := l.images.Get(ctx, spec)
	img.Layers, img.Volumes = append(img.Layers[:len(img.Layers):len(img.Layers)], l.layer), l.volumes
	return img, err
}

// TestLinksStayInTheImage checks that a symlink of an image leads neither a volume of the image nor
// a mount point to the host's files.
func TestLinksStayInTheImage(t *testing.T) {
	t.Parallel()
	// The folder is not below /tmp, on which init assembles the root. Every user may write to it.
	outside, err := os.MkdirTemp("/var/tmp", "warden-links-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(outside)
	layer := t.TempDir()
	for _, err := range []error{os.Chmod(outside, 0o777), os.Chmod(layer, 0o755), os.Symlink(".."+outside, filepath.Join(layer, "up"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	e := openImages(t, self, process.WithImages(linked{sharedImages(t), layer, []string{"/up/volume"}}))
	spec := func() executor.Spec {
		spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: "debian", Network: taskspec.NetworkNone, Command: []string{"touch", "/up/volume/file"}}}
		spec.Container.Confinement, spec.Container.ReadOnly = taskspec.ConfinementOrdinary, true
		return spec
	}
	task, err := e.Start(t.Context(), spec())
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	if exit, err := task.Wait(t.Context()); err != nil || exit.Code != 0 {
		t.Errorf("writing to the image's volume ended with %+v, %v: %s", exit, err, logs(t, task))
	}
	// One of these numbers is the descriptor with which init has opened the host's root.
	for fd := 8; fd < 20; fd++ {
		link, spec := fmt.Sprint("/fd", fd), spec()
		if err := os.Symlink(fmt.Sprintf("/proc/self/fd/%d%s", fd, outside), layer+link); err != nil {
			t.Fatal(err)
		}
		spec.Mounts = []taskspec.Mount{{Type: taskspec.MountTmpfs, Target: link + "/mount"}}
		if task, err := e.Start(t.Context(), spec); err == nil {
			_ = task.Remove(context.Background())
		}
	}
	if made, err := os.ReadDir(outside); err != nil || len(made) > 0 {
		t.Errorf("the host's folder has %v, %v, want nothing", made, err)
	}
}
