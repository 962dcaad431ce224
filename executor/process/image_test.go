package process_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
	"warden/taskspec"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

// images provides the conformance suite's images to the executor.
type images struct{ *conformance.Images }

func (all images) Get(_ context.Context, spec executor.Spec) (process.Unpacked, error) {
	img, err := all.Images.Get(spec.Image)
	if err != nil {
		return process.Unpacked{}, err
	}
	return process.Unpacked{Layers: img.Layers, Entrypoint: img.Entrypoint, Command: img.Command, Env: img.Env, User: img.User, Workdir: img.Workdir,
		StopSignal: img.StopSignal, Volumes: img.Volumes, Health: img.Health, Exposed: img.Exposed}, nil
}

var shared struct {
	sync.Mutex // guards images
	images     *conformance.Images
}

// sharedImages returns the images that all tests of this process share.
func sharedImages(t *testing.T) images {
	t.Helper()
	testcluster.Long(t)
	shared.Lock()
	defer shared.Unlock()
	if shared.images == nil {
		dir, err := os.MkdirTemp("", "warden-images-")
		if err != nil {
			t.Fatal(err)
		}
		leaktest.AtEnd(func() { os.RemoveAll(dir) })
		shared.images = conformance.NewImagesIn(t, dir)
	}
	return images{shared.images}
}

// openImages opens an executor that runs images. It skips the test if this machine cannot run them.
func openImages(t *testing.T, helper string, options ...process.Option) opened {
	t.Helper()
	e := openWith(t, helper, filepath.Join(t.TempDir(), "tasks"), append([]process.Option{process.WithImages(sharedImages(t)), process.WithLayerBytes(256 << 20)}, options...)...)
	if a, _ := e.Ability(warden.KindImage); a.Trouble != "" {
		t.Fatal(a.Trouble)
	}
	return e
}

func imageHost() conformance.Host {
	h := host(true)
	h.Image, h.OwnFiles, h.Bridgeless = "debian", true, true
	return h
}

// TestConformanceImages runs the whole conformance suite, with a real image and strict confinement.
func TestConformanceImages(t *testing.T) {
	t.Parallel()
	conformance.Run(t, func(t *testing.T) executor.Executor {
		return openImages(t, helperFor(t, "Refusals", "Secrets", "Configs", "Refresh", "Volumes", "MountOverSecrets", "VolumeFill", "VolumeOwners", "BindMounts", "Tmpfs", "Isolation", "NetworkOwn"))
	}, imageHost())
}

// TestOrdinary checks that ordinary images run unmodified.
func TestOrdinary(t *testing.T) {
	t.Parallel()
	conformance.RunOrdinary(t, func(t *testing.T) executor.Executor { return openImages(t, self) }, imageHost())
}

func TestPrograms(t *testing.T) {
	t.Parallel()
	conformance.RunPrograms(t, func(t *testing.T) executor.Executor { return openImages(t, helperFor(t, "nginx", "redis")) }, imageHost(), sharedImages(t).Images)
}

// TestLayerLimit checks that a task can write to its root file system only up to the limit. At the
// limit, the task's disk is full and the node's disk is not. The data is removed with the task.
func TestLayerLimit(t *testing.T) {
	t.Parallel()
	e := openImages(t, self, process.WithLayerBytes(64<<20))
	before := loops(t)
	spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: "debian", Network: taskspec.NetworkNone,
		Command: []string{"/bin/sh", "-c", "exec 2>&1; head -c 40m /dev/zero >/a && rm /a && head -c 40m /dev/zero >/b && echo room; head -c 40m /dev/zero >/c; echo end; sleep 600"}}}
	spec.Container.Confinement = taskspec.ConfinementOrdinary
	task, err := e.Start(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	err = task.Logs(t.Context(), executor.LogOptions{Follow: true, Tail: -1}, func(l executor.Line) error {
		if string(l.Data) == "end" {
			return io.EOF
		}
		return nil
	})
	if got := logs(t, task); err != io.EOF || !strings.Contains(got, "room\n") || !strings.Contains(got, "No space left on device") {
		t.Errorf("the task said %q, %v", got, err)
	}
	if err := task.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); slices.ContainsFunc(loops(t), func(l string) bool { return !slices.Contains(before, l) && strings.Contains(l, spec.TaskID) }); <-time.After(pollTime) {
		if time.Now().After(deadline) {
			t.Fatalf("the task's file system outlives it: %q", loops(t))
		}
	}
	if left := residue(t, e, spec.TaskID); len(left) > 0 {
		t.Errorf("Remove() left %q", left)
	}
}

// loops returns the files behind the loop devices of this machine.
func loops(t *testing.T) (files []string) {
	t.Helper()
	found, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range found {
		if b, err := os.ReadFile(path); err == nil {
			files = append(files, strings.TrimSpace(string(b)))
		}
	}
	return files
}

// TestImageSupervisorKilled checks that killing the supervisor ends a task that runs an image, and
// releases the task's file system.
func TestImageSupervisorKilled(t *testing.T) {
	t.Parallel()
	e := openImages(t, self)
	spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: "debian", Network: taskspec.NetworkNone}}
	spec.Command = []string{"setpriv", "--reuid=33", "--regid=33", "--clear-groups", "/bin/sh", "-c", "echo ready; sleep 600; exit", spec.TaskID}
	spec.Container.Confinement = taskspec.ConfinementOrdinary
	task, err := e.Start(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	if got := firstLine(t, task); got != "ready" {
		exit, err := task.Wait(t.Context())
		t.Fatalf("the task said %q and ended with %+v, %v", logs(t, task), exit, err)
	}
	if err := unix.Kill(supervisorOf(t, spec.TaskID), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if exit, err := task.Wait(t.Context()); err != nil || exit.Error != "supervisor died" {
		t.Errorf("Wait() = %+v, %v", exit, err)
	}
	if err := task.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); len(pids(t, spec.TaskID)) > 0 || strings.Contains(strings.Join(loops(t), "\n"), spec.TaskID); <-time.After(pollTime) {
		if time.Now().After(deadline) {
			t.Fatalf("processes %v and file systems %q outlive the supervisor", pids(t, spec.TaskID), loops(t))
		}
	}
}
