package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/executor/mounts"
	"warden/test/testcluster"
)

// TestWithoutImages: a node that cannot keep images runs programs of the host, and says why it runs
// nothing else.
func TestWithoutImages(t *testing.T) {
	testcluster.Root(t)
	dir := filepath.Join(t.TempDir(), "tasks")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, imagesDir), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	e, err := newProcess(dir, mounts.Node{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	host, runs := e.Ability(warden.KindHost)
	image, knows := e.Ability(warden.KindImage)
	if !runs || host.Trouble != "" || !knows || image.Trouble == "" {
		t.Errorf("Ability() = %+v, %t and %+v, %t, want both kinds, and trouble with images alone", host, runs, image, knows)
	}
}

// A node whose Docker Engine runs all images does not test at its start whether it could run images
// without the engine.
func TestImagesAreTriedWhereTheyRun(t *testing.T) {
	testcluster.Root(t)
	testcluster.Need(t, "mkfs.ext4")
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none"))
	for chosen, tries := range map[string]bool{"auto": false, "process": true} {
		dir := filepath.Join(t.TempDir(), "tasks")
		ctx, cancel := context.WithCancel(t.Context())
		e, err := options{executor: chosen}.newExecutor(ctx, dir, slog.New(slog.DiscardHandler))
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		for _, kind := range []string{warden.KindHost, warden.KindImage} {
			e.Ability(kind)
		}
		if all, two := e.(both); two {
			e = all.process
		}
		e.(imaged).store.Close()
		if made, err := filepath.Glob(dir + "/.layer-*"); err != nil || len(made) > 0 != tries {
			t.Errorf("with --executor %s the trial left %q, %v; want one: %t", chosen, made, err, tries)
		}
	}
}

// lines passes each line of a log on, while there is room.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

// The log calls a missing engine a fault only if the node needs the engine.
func TestLogWithoutAnEngine(t *testing.T) {
	testcluster.Root(t)
	defer func(was string) { defaultEngine = was }(defaultEngine)
	defaultEngine = "unix://" + filepath.Join(t.TempDir(), "docker.sock")
	for _, c := range []struct{ chosen, variable, want string }{
		{"auto", "", "runs images without one"}, {"auto", defaultEngine, "cannot run images"}, {"docker", "", "cannot run images"},
	} {
		t.Setenv("DOCKER_HOST", c.variable)
		log := make(lines, 100)
		ctx, cancel := context.WithCancel(t.Context())
		e, err := options{executor: c.chosen}.newExecutor(ctx, filepath.Join(t.TempDir(), "tasks"), slog.New(slog.NewTextHandler(log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		line := <-log
		for !strings.Contains(line, "images") {
			line = <-log
		}
		if cancel(); !strings.Contains(line, c.want) {
			t.Errorf("--executor %s with DOCKER_HOST=%s logs %s, want %q", c.chosen, c.variable, line, c.want)
		}
		if all, two := e.(both); two {
			all.process.(imaged).store.Close()
		}
	}
}
