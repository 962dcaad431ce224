package main

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/test/ptytest"
)

// served starts the fake and returns a function that runs one command line against it.
func served(t *testing.T, f *fake) func(stdin io.Reader, args ...string) (exit int, out, errs string) {
	t.Helper()
	socket := t.TempDir() + "/s"
	stop, err := f.serve(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	f.host = "unix://" + socket
	return func(stdin io.Reader, args ...string) (int, string, string) {
		var out, errs bytes.Buffer
		exit := run(t.Context(), append([]string{"--host", f.host}, args...), stdin, &out, &errs)
		return exit, out.String(), errs.String()
	}
}

// If another update comes first, the command reads the service again and repeats its change, up to
// a few times.
func TestUpdateIsMadeAgainAfterAConflict(t *testing.T) {
	f := newFakeManager(clitest.Now)
	ctl := served(t, f)
	if exit, _, errs := ctl(nil, "service", "create", "--name", "web", "host", "sleep", "5"); exit != ui.ExitDone {
		t.Fatal(errs)
	}
	const updateTries = 5
	f.races = updateTries - 1
	if exit, out, errs := ctl(nil, "service", "update", "--env-add", "A=B", "web"); exit != ui.ExitDone || out != "web\n" {
		t.Errorf("update after %d conflicts = %d %q %s", updateTries-1, exit, out, errs)
	}
	if exit, out, errs := ctl(nil, "service", "inspect", "--format", "{{join .Spec.TaskTemplate.ContainerSpec.Env \" \"}} {{.Version.Number}}", "web"); out != "A=B 6\n" {
		t.Errorf("inspect = %d %q %s", exit, out, errs)
	}
	f.races, f.released = 1, true
	if exit, _, errs := ctl(nil, "service", "update", "--env-add", "A=D", "web"); exit != ui.ExitDone {
		t.Errorf("update after a conflict on a released manager = %d %s", exit, errs)
	}
	f.races, f.released = updateTries, false
	if exit, _, errs := ctl(nil, "service", "update", "--env-add", "A=C", "web"); exit != ui.ExitFailed || !strings.Contains(errs, "[conflict]") {
		t.Errorf("update with endless conflicts = %d %s", exit, errs)
	}
}

// On a terminal "node rm --rotate" asks for each value without showing it; an empty answer makes
// one.
func TestNodeRotateAsks(t *testing.T) {
	f := newFakeManager(clitest.Now)
	ctl := served(t, f)
	for _, name := range []string{"a", "b", "c"} {
		if exit, _, errs := ctl(strings.NewReader("first"), "secret", "create", name, "-"); exit != ui.ExitDone {
			t.Fatal(errs)
		}
	}
	user, program := ptytest.Open(t)
	watch := &promptWatch{}
	// the first is refused, and asked for again
	for _, answer := range []string{"line of a paste\nCANARY-LINE\nCANARY-END\n", "CANARY-TYPED\n", "\n", "\n"} {
		watch.prompted = append(watch.prompted, func() { io.WriteString(user, answer) })
	}
	var stdout bytes.Buffer
	exit := run(t.Context(), []string{"--host", f.host, "node", "rm", "--compromised", "--rotate", "w1"}, program, &stdout, watch)
	out, errs := stdout.String(), watch.String()
	if exit != ui.ExitDone {
		t.Fatalf("node rm --rotate = %d\n%s%s", exit, out, errs)
	}
	if !strings.Contains(errs, "New value of secret a (leave empty for a random one): ") || strings.Count(out, ": version 2") != 3 {
		t.Errorf("it said\n%s%s", out, errs)
	}
	if len(f.rotates) != 3 || f.rotates[0] != "a CANARY-TYPED" {
		t.Fatalf("rotated %d secrets, the first as %q", len(f.rotates), f.rotates)
	}
	b, c := strings.TrimPrefix(f.rotates[1], "b "), strings.TrimPrefix(f.rotates[2], "c ")
	if len(b) != 43 || len(c) != 43 || b == c || strings.Trim(b+c, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		t.Errorf("values were made as %q and %q", b, c)
	}
	for _, value := range []string{"CANARY", b, c} {
		if strings.Contains(out+errs, value) {
			t.Errorf("a value was shown:\n%s%s", out, errs)
		}
	}
	if !ptytest.Echoes(t, program) {
		t.Error("the terminal does not echo any more")
	}
}

// Without a terminal to ask at, the command neither evicts the node nor rotates a secret.
func TestNodeRotateWithoutATerminalDoesNothing(t *testing.T) {
	f := newFakeManager(clitest.Now)
	ctl := served(t, f)
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	for _, stdin := range []io.Reader{null, strings.NewReader("value\n")} {
		if exit, _, errs := ctl(stdin, "node", "rm", "--compromised", "--rotate", "w1"); exit != ui.ExitUsage || !strings.Contains(errs, "nothing was done") {
			t.Errorf("node rm --rotate without a terminal = %d %s", exit, errs)
		}
	}
	if exit, _, errs := ctl(nil, "node", "inspect", "w1"); exit != ui.ExitDone {
		t.Errorf("the node is gone: %s", errs)
	}
}
