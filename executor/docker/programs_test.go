package docker_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
)

// TestPrograms: the programs of ordinary images run on an engine as they are.
func TestPrograms(t *testing.T) {
	l := engineLab(t)
	images, made := conformance.NewImages(t), map[string]string{}
	h := l.conforms(t)
	h.Named = func(t *testing.T, name string) string {
		img, err := images.Get(name)
		if err != nil {
			t.Fatal(err)
		}
		if made["debian"] == "" {
			made["debian"] = l.build(t, "FROM scratch\nADD root.tar /\n", layer(t, img.Layers[0]))
		}
		return l.build(t, "FROM "+made["debian"]+"\nADD root.tar /\n"+instructions(t, img), layer(t, img.Layers[1]))
	}
	conformance.RunPrograms(t, func(t *testing.T) executor.Executor { return l.executor(t, tasksDir(t)) }, h, images)
}

// layer returns a tar of a folder. Its files are links to this machine's: where another test makes or removes one of its own, tar thinks that the file
// has changed, and ends with 1.
func layer(t *testing.T, dir string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "tar", "-C", dir, "-c", ".")
	var said strings.Builder
	cmd.Stderr = &said
	b, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && !(ok && exit.ExitCode() == 1) {
		t.Fatalf("tar: %v\n%s", err, said.String())
	}
	for line := range strings.Lines(said.String()) {
		if !strings.HasSuffix(strings.TrimSpace(line), "file changed as we read it") {
			t.Fatalf("tar: %s", said.String())
		}
	}
	return b
}

// instructions returns the lines of a Dockerfile for what an image says of its program.
func instructions(t *testing.T, img conformance.Image) string {
	t.Helper()
	var lines strings.Builder
	say := func(word string, value []string) {
		b, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		if len(value) > 0 {
			lines.WriteString(word + " " + string(b) + "\n")
		}
	}
	say("ENTRYPOINT", img.Entrypoint)
	say("CMD", img.Command)
	say("VOLUME", img.Volumes)
	for _, v := range img.Env {
		lines.WriteString("ENV " + v + "\n")
	}
	if h := img.Health; len(h.Test) > 0 {
		fmt.Fprintf(&lines, "HEALTHCHECK --interval=%s CMD %s\n", h.Interval, h.Test[1])
	}
	for word, value := range map[string]string{"WORKDIR": img.Workdir, "USER": img.User, "STOPSIGNAL": img.StopSignal} {
		if value != "" {
			lines.WriteString(word + " " + value + "\n")
		}
	}
	return lines.String()
}
