package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/test/ptytest"
)

// screenOf runs a command with a pseudo-terminal for all three streams, and returns its exit code
// and all that the terminal got. saw is called with that at each line.
func screenOf(t *testing.T, ctx context.Context, saw func(soFar string), args ...string) (int, string) {
	t.Helper()
	user, program := ptytest.Open(t)
	const end = "end of screen"
	shown := make(chan string)
	go func() { // ends with the last line, or the terminal
		var all strings.Builder
		for lines := bufio.NewReader(user); !strings.Contains(all.String(), end); {
			line, err := lines.ReadString('\n')
			all.WriteString(line)
			saw(all.String())
			if err != nil {
				break
			}
		}
		shown <- all.String()
	}()
	exit := run(ctx, args, program, program, program)
	io.WriteString(program, end+"\n")
	screen, _, _ := strings.Cut(<-shown, end)
	return exit, screen
}

// At a terminal, `service create` waits for the tasks and shows their progress. It gives up if they
// cannot start.
func TestServiceCreateAtATerminal(t *testing.T) {
	os.Unsetenv("TERM")
	f := newFakeManager(clitest.Now)
	socket := t.TempDir() + "/s"
	stop, err := f.serve(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	create := func(name, zone string, flags ...string) []string {
		return append(append([]string{"--host", "unix://" + socket, "service", "create", "--name", name, "--zone", zone}, flags...), "host", "sleep", "9")
	}
	quiet := func(string) {}
	t.Run("up", func(t *testing.T) {
		t.Parallel()
		exit, screen := screenOf(t, t.Context(), quiet, create("up", "pci", "--replicas", "2")...)
		for _, want := range []string{`(?m)^[0-9a-z]{25}\r$`, `up\.2: running +\[=+> *\]`, `verify: waiting \d s`, `\x1b\[4A\x1b\[J`, `overall progress: 2 out of 2 tasks`, `verify: service up converged\r\n\x1b\[\?7h$`} {
			if !regexp.MustCompile(want).MatchString(screen) {
				t.Errorf("the screen is %q, want %q", screen, want)
			}
		}
		if exit != ui.ExitDone {
			t.Errorf("service create = %d, want %d", exit, ui.ExitDone)
		}
	})
	t.Run("no node", func(t *testing.T) {
		t.Parallel()
		exit, screen := screenOf(t, t.Context(), quiet, create("stuck", "dmz")...)
		for _, want := range []string{"stuck.1: pending   no suitable node", "error: waiting for service stuck: 0 of 1 tasks run: pending: no suitable node (1 node not in zone \"dmz\") [unavailable]",
			"hint: the service was created and remains in the cluster: its tasks start once a node joins the zone, see `wardenctl swarm join-token --zone dmz worker`"} {
			if !strings.Contains(screen, want) {
				t.Errorf("the screen is %q, want %q", screen, want)
			}
		}
		if exit != ui.ExitFailed {
			t.Errorf("service create = %d, want %d", exit, ui.ExitFailed)
		}
	})
	t.Run("interrupted", func(t *testing.T) {
		t.Parallel()
		ctx, interrupt := context.WithCancel(t.Context())
		exit, screen := screenOf(t, ctx, func(soFar string) {
			if strings.Contains(soFar, "overall progress") {
				interrupt()
			}
		}, create("left", "pci")...)
		if exit != ui.ExitFailed || !strings.Contains(screen, "waiting for service left: interrupted") ||
			!strings.Contains(screen, "the service was created, and Warden keeps trying to start its tasks: see `wardenctl service ps left`") {
			t.Errorf("service create, interrupted = %d, %q, want %d and that the service stays", exit, screen, ui.ExitFailed)
		}
	})
	t.Run("detached", func(t *testing.T) {
		t.Parallel()
		if exit, screen := screenOf(t, t.Context(), quiet, create("apart", "dmz", "--detach")...); exit != ui.ExitDone ||
			!regexp.MustCompile(`^[0-9a-z]{25}\r\n$`).MatchString(screen) {
			t.Errorf("service create --detach = %d, %q, want its ID alone", exit, screen)
		}
	})
}

// A task without a node has no logs, so the hint must name another command.
func TestARoundWithoutANodeNamesExplain(t *testing.T) {
	t.Parallel()
	exit, screen := screenOf(t, t.Context(), func(string) {}, "--host", serveManager(t), "--timeout", "2m",
		"service", "create", "--name", "job", "--makes", "pw", "host", "true")
	if want := "`wardenctl service explain job`"; exit == ui.ExitDone || !strings.Contains(screen, want) {
		t.Errorf("service create = exit %d,\n%s\nwant a failure that names %s", exit, screen, want)
	}
}
