package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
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
	f.races = updateTries
	if exit, _, errs := ctl(nil, "service", "update", "--env-add", "A=C", "web"); exit != ui.ExitFailed || !strings.Contains(errs, "[conflict]") {
		t.Errorf("update with endless conflicts = %d %s", exit, errs)
	}
}

// On a terminal "node rm --rotate" asks for each value without showing it; what was typed ahead
// is no answer. An empty answer skips the secret, and "random" makes a value.
func TestNodeRotateAsks(t *testing.T) {
	f := newFakeManager(clitest.Now)
	ctl := served(t, f)
	for _, name := range []string{"a", "b", "c", "d"} {
		if exit, _, errs := ctl(strings.NewReader("first"), "secret", "create", name, "-"); exit != ui.ExitDone {
			t.Fatal(errs)
		}
	}
	user, program := ptytest.Open(t)
	io.WriteString(user, "y\n")
	watch := &promptWatch{}
	// the first is refused, and asked for again
	for _, answer := range []string{"line of a paste\nCANARY-LINE\nCANARY-END\n", "CANARY-TYPED\n", "random\n", "random\n", "\n"} {
		watch.prompted = append(watch.prompted, func() { io.WriteString(user, answer) })
	}
	var stdout bytes.Buffer
	exit := run(t.Context(), []string{"--host", f.host, "node", "rm", "--compromised", "--rotate", "w1"}, program, &stdout, watch)
	out, errs := stdout.String(), watch.String()
	if exit != 3 || !strings.Contains(errs, "secret d still has the value that the node had") {
		t.Fatalf("node rm --rotate = %d, want 3 and the skipped secret\n%s%s", exit, out, errs)
	}
	explains := strings.Contains(errs, `"random"`) && strings.Contains(errs, "where it is checked")
	if !explains || !strings.Contains(errs, "New value of secret a (Enter skips): ") || strings.Count(out, ": version 2") != 3 {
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

func TestNodeRotateWarnsOfAStolenAnswer(t *testing.T) {
	f := newFakeManager(clitest.Now)
	served(t, f)(strings.NewReader("stolen"), "secret", "create", "a", "-")
	user, program := ptytest.Open(t)
	watch := &promptWatch{prompted: []func(){func() { io.WriteString(user, "stolen\n") }}}
	exit := run(t.Context(), []string{"--host", f.host, "node", "rm", "--compromised", "--rotate", "w1"}, program, io.Discard, watch)
	if exit != 3 || !strings.Contains(watch.String(), "warning: w1 had this value") {
		t.Errorf("node rm --rotate, answered with the stolen value = %d, %q, want 3 and the manager's warning", exit, watch)
	}
}

// A terminal gets a summary, and the command that the summary names prints what a pipe gets.
func TestRemovalReportAtATerminal(t *testing.T) {
	evict := func(stdout, stderr io.Writer) int {
		f := newFakeManager(clitest.Now)
		ctl := served(t, f)
		for i := range 60 {
			ctl(strings.NewReader("first"), "secret", "create", fmt.Sprint("password-", i), "-")
		}
		ctl(strings.NewReader("first"), "secret", "create", "stuck", "-")
		return run(t.Context(), strings.Fields("--host "+f.host+" node rm --compromised --rotate --generate w1"), nil, stdout, stderr)
	}
	var piped, full bytes.Buffer
	wantExit := evict(&piped, &piped)
	atTerminal := func() string {
		return ptytest.Screen(t, 80, func(w io.Writer) {
			if exit := evict(w, w); exit != wantExit {
				t.Errorf("node rm at a terminal = exit %d, want %d as in a pipe", exit, wantExit)
			}
		})
	}
	if screen := atTerminal(); !strings.Contains(screen, "password-59: version 2") || strings.Contains(screen, "node report") {
		t.Errorf("node rm without a folder for the report =\n%swant the full report", screen)
	}

	t.Setenv("WARDEN_CONFIG", t.TempDir()+"/config")
	screen := atTerminal()
	command := regexp.MustCompile("`wardenctl (node report .*)`").FindStringSubmatch(screen)
	if strings.Count(screen, "\n") > 22 || command == nil || !strings.Contains(screen, "it has 100 versions") {
		t.Fatalf("node rm at a terminal =\n%swant one screen with the failure, and the command for the rest", screen)
	}
	for _, line := range []string{command[1], "node report w1", "node report"} {
		full.Reset()
		run(t.Context(), strings.Fields(line), nil, &full, &full)
		if _, text, _ := strings.Cut(full.String(), "\n"); text != piped.String() {
			t.Errorf("%s =\n%swant what a pipe gets:\n%s", line, &full, &piped)
		}
	}
	if exit := run(t.Context(), []string{"node", "report", "w2"}, nil, io.Discard, io.Discard); exit == ui.ExitDone {
		t.Error("node report for another node = exit 0, want an error")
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
