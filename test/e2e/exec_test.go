package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// TestExec runs commands in a task through both managers, of which only one has the session of the
// task's node. Each step is repeated until it works, because a stall may end a session.
func TestExec(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m1, m2 := c.Host("m1"), c.Host("m2")
	m1.Ctl("swarm", "init", "--availability", "active")
	m1.CtlIn("open sesame", "secret", "create", "word", "-")
	m1.Ctl("service", "create", "--name", "web", "--secret", "word", "--constraint", "node.hostname==m1", "host", "sleep", "1000")
	m2.Join(m1.Token("manager"), m1)
	testcluster.AwaitRunning(t, m1, "web", 1)
	want := func(at *testcluster.Host, stdin, stdout, stderr string, code int, args ...string) {
		t.Helper()
		testcluster.Await(t, 2*time.Minute, func() error {
			if out, errs, got := at.TryIn(stdin, args...); out != stdout || !strings.Contains(errs, stderr) || got != code {
				return fmt.Errorf("%q on %s = %.100q, %q, exit code %d, want %.100q, %q, %d", args, at.Name, out, errs, got, stdout, stderr, code)
			}
			return nil
		})
	}
	data := strings.Repeat("\x00\xff\r\n\x04", 500_000) // more than the windows on the way hold
	for _, m := range []*testcluster.Host{m1, m2} {
		want(m, data, data, "open sesame in /run", 42, "service", "exec", "-i", "-e", "WHERE=in", "-w", "/run", "web",
			"sh", "-c", `cat; echo "$(cat secrets/word) $WHERE $PWD" >&2; exit 42`, testcluster.Canary)
		testcluster.Await(t, 2*time.Minute, func() error { return killClient(t, m) })
		want(m, "", "", "", 9, "task", "exec", "web.1", "sh", "-c", "grep -ls 'sleep.9876[5]' /proc/[0-9]*/cmdline; exit 9")
	}
	want(m2, "", "", "no-such-program", 127, "task", "exec", "web.1", "no-such-program")
	testcluster.Await(t, 2*time.Minute, func() error { return atTerminal(t, m2) })

	m1.Ctl("zone", "update", "--exec", "forbid", "default")
	want(m2, "", "forbid\n", "", 0, "zone", "inspect", "--format", "{{.Exec}}", "default")
	want(m2, "", "", `zone "default" forbids exec`, 3, "task", "exec", "web.1", "true")
	m1.Ctl("zone", "update", "--exec", "allow", "default")
	want(m2, "", "", "", 0, "task", "exec", "web.1", "true")

	via := m2.ID()
	for _, m := range []*testcluster.Host{m1, m2} { // as the node, and as the manager
		log, err := os.ReadFile(m.LogPath)
		succeed(t, err)
		if !regexp.MustCompile(`began exec.*uid:0.*` + via + `.*program\W+true`).Match(log) {
			t.Errorf("the log of %s does not say who ran true:\n%s", m.Name, log)
		}
	}
	m1.Ctl("service", "rm", "web")
}

func execCommand(ctx context.Context, t *testing.T, at *testcluster.Host, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, filepath.Join(testcluster.Bin(t), "wardenctl"), append([]string{"--host", "unix://" + at.Sock, "task", "exec"}, args...)...)
}

// readUntil reads lines up to the one that contains text.
func readUntil(r *bufio.Reader, text string) error {
	for all := ""; !strings.Contains(all, text); {
		line, err := r.ReadString('\n')
		if all += line; err != nil {
			return fmt.Errorf("output = %q, %w, want %q", all, err, text)
		}
	}
	return nil
}

// killClient kills wardenctl while its command runs "sleep 98765" as a child.
func killClient(t *testing.T, at *testcluster.Host) error {
	ctx, kill := context.WithTimeout(t.Context(), time.Minute)
	defer kill()
	cmd := execCommand(ctx, t, at, "web.1", "sh", "-c", "sleep 98765 & echo running; wait")
	out, err := cmd.StdoutPipe()
	succeed(t, err)
	succeed(t, cmd.Start())
	err = readUntil(bufio.NewReader(out), "running")
	kill()
	cmd.Wait()
	return err
}

// atTerminal uses wardenctl at a terminal: it changes the terminal's size and presses Ctrl-C.
func atTerminal(t *testing.T, at *testcluster.Host) error {
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	succeed(t, err)
	defer keys.Close()
	fd := int(keys.Fd())
	succeed(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	succeed(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	succeed(t, err)
	succeed(t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 31, Col: 97}))
	before, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	succeed(t, err)

	ctx, kill := context.WithTimeout(t.Context(), time.Minute)
	defer kill()
	cmd := execCommand(ctx, t, at, "-it", "web.1", "sh", "-c", "trap 'stty size' WINCH; trap 'exit 5' INT; stty size; while :; do sleep 0.1; done")
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = terminal, terminal, terminal, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	succeed(t, cmd.Start())
	terminal.Close()
	screen := bufio.NewReader(keys)
	if err = readUntil(screen, "31 97"); err == nil {
		succeed(t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: 132}))
		err = readUntil(screen, "50 132")
	}
	keys.WriteString("\x03")
	rest, _ := io.ReadAll(screen) // fails when wardenctl has ended
	cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); err != nil || code != 5 {
		return fmt.Errorf("exec -it = %v, %q, exit code %d, want both sizes and 5", err, rest, code)
	}
	if after, err := unix.IoctlGetTermios(fd, unix.TCGETS); err != nil || *after != *before {
		t.Errorf("the terminal's settings after exec = %v, %v, want %v", after, err, before)
	}
	return nil
}
