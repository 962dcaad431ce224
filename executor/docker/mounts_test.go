package docker_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// TestMountOverImageVolume checks that a service's mount replaces an image's volume at the same
// path, so that the engine does not create that volume.
func TestMountOverImageVolume(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	image := l.image(t, "RUN mkdir -p /data/sub && echo from the image >/data/sub/file", "VOLUME /data /other", "WORKDIR /data")
	e := l.executor(t, tasksDir(t))
	name := "test-" + warden.NewID()
	for _, want := range []string{"from the image ", "from the image more"} {
		task := start(t, e, executor.Spec{Program: taskspec.Program{Image: image, Network: taskspec.NetworkNone, Command: script("touch /other/x; echo $(cat sub/file) $(cat /data/more 2>/dev/null); echo more >more"),
			Mounts: []taskspec.Mount{{Type: taskspec.MountVolume, Source: name, Target: "/data"}}}})
		wait(t, task)
		if got := strings.TrimSpace(logs(t, task)); got != strings.TrimSpace(want) {
			t.Errorf("the task printed %q, want %q", got, want)
		}
		c, err := l.cli.ContainerInspect(t.Context(), "warden-"+task.ID(), client.ContainerInspectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range c.Container.Mounts {
			if m.Type == "volume" && m.Destination != "/other" {
				t.Errorf("the engine has a volume of its own at %s", m.Destination)
			}
		}
	}
	if _, err := os.Stat(filepath.Join(e.dir, ".volumes", name, "data", "sub", "file")); err != nil {
		t.Error(err)
	}
}
