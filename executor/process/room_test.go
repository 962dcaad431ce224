package process_test

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/internal/durable"
	"warden/test/testcluster"
)

// leave fills the disk except for the given number of bytes.
func (d smallDisk) leave(t *testing.T, bytes int64) {
	t.Helper()
	d.fill(t)
	ballast := filepath.Join(d.dir, "ballast")
	info, err := os.Stat(ballast)
	if err == nil {
		err = os.Truncate(ballast, max(info.Size()-bytes, 0))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// endedWithLayer creates an ended task that still has its layer, as after a reboot. It returns the
// path of the layer.
func endedWithLayer(t *testing.T, dir string) string {
	t.Helper()
	task := startScript(t, dir, "echo ready")
	_, err := task.Wait(t.Context())
	layer := filepath.Join(dir, task.ID(), "layer")
	if err := errors.Join(err, os.WriteFile(layer, make([]byte, 1<<20), 0o600)); err != nil {
		t.Fatal(err)
	}
	return layer
}

// A task that ended while no daemon watched it loses its layer at the adoption.
func TestAdoptionDeletesAnEndedLayer(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "tasks")
	next := open(t, dir)
	layer := endedWithLayer(t, dir)
	adopt(t, next)
	if _, err := os.Stat(layer); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(the layer of an ended task) = %v, want that it does not exist", err)
	}
}

// The executor opens on a disk that the layers of ended tasks have filled. A running task keeps its
// layer.
func TestEndedLayersMakeRoomForTheTrial(t *testing.T) {
	t.Parallel()
	d := openSmallDisk(t, "16m")
	running := startScript(t, d.dir, "echo ready; exec sleep 999")
	defer running.Remove(t.Context())
	kept := filepath.Join(d.dir, running.ID(), "layer")
	if err := os.WriteFile(kept, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	endedWithLayer(t, d.dir)
	d.fill(t)
	open(t, d.dir)
	if _, err := os.Stat(kept); err != nil {
		t.Errorf("Stat(the layer of a running task) = %v", err)
	}
}

// New reports a full disk, whichever write of the trial task runs out of room.
func TestNewOnAFullDisk(t *testing.T) {
	t.Parallel()
	d := openSmallDisk(t, "16m")
	for room := int64(0); room <= 20<<10; room += 4 << 10 {
		d.leave(t, room)
		_, err := process.New(d.dir, self, slog.New(slog.DiscardHandler))
		if (err != nil || room == 0) && (!durable.IsFull(err) || warden.CodeOf(err) == warden.CodeUnsupported) {
			t.Errorf("New() with %d bytes free = %v [%s], want the error of a full disk", room, err, warden.CodeOf(err))
		}
	}
}

// A trial of images that lacks room is repeated. Once there is room, images run with their limit.
func TestImagesAreTriedAgainWithRoom(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "mkfs.ext4")
	for _, room := range []int64{0, 64 << 10, 1 << 20, 4 << 20, 8 << 20} {
		d := openSmallDisk(t, "32m")
		d.leave(t, room)
		d.Ability(warden.KindImage)
		d.leave(t, 32<<20)
		if a, _ := d.Ability(warden.KindImage); a.Trouble != "" {
			t.Errorf("after a trial with %d bytes free: Trouble = %q, want none", room, a.Trouble)
			continue
		}
		task := d.run(t, "echo ready; exec sleep 999")
		firstLine(t, task)
		if info, err := os.Stat(filepath.Join(d.dir, task.ID(), "layer")); err != nil || info.IsDir() {
			t.Errorf("after a trial with %d bytes free, the task's layer has no limit (%v)", room, err)
		}
	}
}

// A full disk does not make the daemon's own stop look like a shutdown of the host.
func TestStopOnAFullDisk(t *testing.T) {
	t.Parallel()
	d := openSmallDisk(t, "16m")
	task := startScript(t, d.dir, `trap "exit 0" USR1; echo ready; sleep 999 & wait`)
	defer task.Remove(t.Context())
	d.fill(t)
	if err := task.Stop(t.Context(), executor.OwnGrace); err != nil {
		t.Fatal(err)
	}
	if exit, err := task.Wait(t.Context()); err != nil || exit.Code != 0 || exit.Interrupted {
		t.Errorf("Wait() = %+v, %v, want the exit code 0 and no interruption", exit, err)
	}
}
