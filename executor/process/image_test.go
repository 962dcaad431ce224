package process_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
	"warden/taskspec"
)

// images are those of a test.
type images struct{ *conformance.Images }

func (all images) Get(_ context.Context, spec executor.Spec) (process.Unpacked, error) {
	img, err := all.Images.Get(spec.Image)
	if err != nil {
		return process.Unpacked{}, err
	}
	return process.Unpacked{Layers: img.Layers, Entrypoint: img.Entrypoint, Command: img.Command, Env: img.Env, User: img.User, Workdir: img.Workdir,
		StopSignal: img.StopSignal, Volumes: img.Volumes, Health: img.Health}, nil
}

// openImages opens an executor that runs images, or skips where this machine cannot.
func openImages(t *testing.T, all images, options ...process.Option) opened {
	t.Helper()
	e := open(t, filepath.Join(t.TempDir(), "tasks"), append([]process.Option{process.WithImages(all), process.WithLayerBytes(256 << 20)}, options...)...)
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

// TestConformanceImages: an image with strict confinement keeps what the image host does.
func TestConformanceImages(t *testing.T) {
	all := images{conformance.NewImages(t)}
	conformance.Run(t, func(t *testing.T) executor.Executor { return openImages(t, all) }, imageHost())
}

// TestOrdinary: images run as they are.
func TestOrdinary(t *testing.T) {
	all := images{conformance.NewImages(t)}
	conformance.RunOrdinary(t, func(t *testing.T) executor.Executor { return openImages(t, all) }, imageHost())
}

func TestPrograms(t *testing.T) {
	all := images{conformance.NewImages(t)}
	conformance.RunPrograms(t, func(t *testing.T) executor.Executor { return openImages(t, all) }, imageHost(), all.Images)
}

// TestLayerLimit: a task can write to its image as much as it may, and not more; then its disk is full, not the node's. What it wrote goes with it.
func TestLayerLimit(t *testing.T) {
	all := images{conformance.NewImages(t)}
	e := openImages(t, all, process.WithLayerBytes(64<<20))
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
	for deadline := time.Now().Add(time.Minute); slices.ContainsFunc(loops(t), func(l string) bool { return !slices.Contains(before, l) && strings.Contains(l, spec.TaskID) }); {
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

// TestImageSupervisorKilled: a task of an image, its file system included, ends with its supervisor.
func TestImageSupervisorKilled(t *testing.T) {
	all := images{conformance.NewImages(t)}
	e := openImages(t, all)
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
	for deadline := time.Now().Add(time.Minute); len(pids(t, spec.TaskID)) > 0 || strings.Contains(strings.Join(loops(t), "\n"), spec.TaskID); {
		if time.Now().After(deadline) {
			t.Fatalf("processes %v and file systems %q outlive the supervisor", pids(t, spec.TaskID), loops(t))
		}
	}
}
