package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
)

func everyCommand(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		everyCommand(sub, visit)
	}
}

func TestEveryCommandHasHelpWithExamplesThatExist(t *testing.T) {
	root := newRoot(cli.New(nil, io.Discard, nil))
	everyCommand(root, func(cmd *cobra.Command) {
		path := cmd.CommandPath()
		if strings.HasPrefix(path, "wardenctl completion ") {
			return // cobra's own
		}
		if cmd.Short == "" || cmd.Example == "" || !cmd.Runnable() {
			t.Errorf("%s: short help %q, example %q, runnable %v, want all", path, cmd.Short, cmd.Example, cmd.Runnable())
		}
		for line := range strings.Lines(cmd.Example) {
			_, typed, ok := strings.Cut(line, "wardenctl ")
			if !ok {
				t.Errorf("%s: example %q does not use wardenctl", path, line)
				continue
			}
			typed, _, _ = strings.Cut(strings.TrimSpace(typed), ")")
			typed, _, _ = strings.Cut(typed, " | ")
			found, rest, err := root.Find(strings.Fields(typed))
			if err != nil || found == root {
				t.Errorf("%s: example %q is of no command: %v", path, line, err)
				continue
			}
			for _, word := range rest {
				if word == "--" { // a task's command follows
					break
				}
				word, _, _ = strings.Cut(word, "=")
				if name, ok := strings.CutPrefix(word, "--"); ok && found.CommandPath() != "wardenctl service create" && found.Flag(name) == nil {
					t.Errorf("%s: example %q has the unknown flag --%s", path, line, name)
				}
			}
		}
	})
}

// Secrets are never taken from the environment: only WARDEN_HOST is read.
func TestOnlyHostComesFromTheEnvironment(t *testing.T) {
	t.Setenv("WARDEN_JOIN_TOKEN", clitest.Token)
	t.Setenv("WARDEN_TOKEN", clitest.Token)
	t.Setenv("WARDEN_HOST", "unix:///nowhere/warden.sock")
	var out, errs bytes.Buffer
	if exit := run(t.Context(), []string{"swarm", "join", "192.0.2.1"}, strings.NewReader(""), &out, &errs); exit != ui.ExitUsage {
		t.Errorf("run(swarm join without a token) = %d, want %d", exit, ui.ExitUsage)
	}
	if exit := run(t.Context(), []string{"status"}, strings.NewReader(""), &out, &errs); exit != ui.ExitFailed ||
		!strings.Contains(errs.String(), "/nowhere/warden.sock") {
		t.Errorf("run(status) = %d %q, want %d and the path of WARDEN_HOST", exit, errs.String(), ui.ExitFailed)
	}
}

type brokenWriter struct{}

func (brokenWriter) Write([]byte) (int, error) { return 0, errors.New("the disk is full") }

func TestOutputThatCannotBeWrittenIsAFailure(t *testing.T) {
	var errs bytes.Buffer
	if exit := run(t.Context(), []string{"help"}, strings.NewReader(""), brokenWriter{}, &errs); exit != ui.ExitFailed ||
		!strings.Contains(errs.String(), "the disk is full") {
		t.Errorf("run(help) into a broken pipe = %d %q, want %d and the reason", exit, errs.String(), ui.ExitFailed)
	}
}

func TestInterruptedStreamsEndWell(t *testing.T) {
	f := newFakeManager(clitest.Now)
	socket := t.TempDir() + "/s"
	stop, err := f.serve(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for args, want := range map[string]int{
		"events": ui.ExitDone, "service logs -f web": ui.ExitDone, "node ls": ui.ExitFailed, "service logs web": ui.ExitFailed,
	} {
		var errs bytes.Buffer
		words := append([]string{"--host", "unix://" + socket}, strings.Fields(args)...)
		if exit := run(ctx, words, strings.NewReader(""), io.Discard, &errs); exit != want {
			t.Errorf("run(%s), interrupted = %d %s, want %d", args, exit, errs.String(), want)
		}
	}
}
