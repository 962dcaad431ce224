package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/test/ptytest"
)

// promptWatch is a standard error that tells when a prompt is out: each calls the next function.
type promptWatch struct {
	bytes.Buffer
	prompted []func()
}

func (w *promptWatch) Write(p []byte) (int, error) {
	n, err := w.Buffer.Write(p)
	if len(w.prompted) > 0 && bytes.HasSuffix(p, []byte(": ")) {
		w.prompted[0]()
		w.prompted = w.prompted[1:]
	}
	return n, err
}

// On a terminal the unlock key is asked for, and what is typed does not appear on the screen (I10).
func TestUnlockPromptDoesNotEcho(t *testing.T) {
	f := newFakeManager(clitest.Now)
	f.info.State = "locked"
	socket := t.TempDir() + "/s"
	stop, err := f.serve(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	user, program := ptytest.Open(t)
	var out bytes.Buffer
	errs := &promptWatch{prompted: []func(){func() {
		if ptytest.Echoes(t, program) {
			t.Error("the prompt is out before echo is off")
		}
		io.WriteString(user, clitest.UnlockKey+"\n")
	}}}
	if exit := run(t.Context(), []string{"--host", "unix://" + socket, "swarm", "unlock"}, program, &out, errs); exit != ui.ExitDone {
		t.Fatalf("run(swarm unlock) on a terminal = %d, %s", exit, errs.String())
	}
	if !strings.HasPrefix(errs.String(), "Unlock key: ") {
		t.Errorf("prompt = %q, want the name of what is asked for", errs.String())
	}
	if !ptytest.Echoes(t, program) {
		t.Error("the terminal does not echo any more")
	}
	io.WriteString(program, "end of screen\n")
	screen, lines := "", bufio.NewReader(user)
	for !strings.Contains(screen, "end of screen") {
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		screen += line
	}
	if strings.Contains(screen+out.String()+errs.String(), "WDNKEY") {
		t.Errorf("the key appears: %q, %q, %q", screen, out.String(), errs.String())
	}
}

func TestInterruptedPromptGivesTheEchoBack(t *testing.T) {
	_, program := ptytest.Open(t)
	ctx, cancel := context.WithCancel(t.Context())
	errs := &promptWatch{prompted: []func(){cancel}}
	if exit := run(ctx, []string{"swarm", "unlock"}, program, io.Discard, errs); exit != ui.ExitFailed || !strings.Contains(errs.String(), "interrupted") {
		t.Errorf("run(swarm unlock), interrupted = %d %q, want %d and that it was interrupted", exit, errs.String(), ui.ExitFailed)
	}
	if !ptytest.Echoes(t, program) {
		t.Error("the terminal does not echo any more")
	}
}

// The shell reads any input that a command leaves on the terminal. The command must therefore
// consume a whole paste, and must not store a part of it.
func TestAPasteNeverReachesTheShell(t *testing.T) {
	f := newFakeManager(clitest.Now)
	dir := t.TempDir()
	stop, err := f.serve(dir + "/s")
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, dir+"/wardenctl"); err != nil {
		t.Fatal(err)
	}
	user, program := ptytest.Open(t)
	shell := exec.Command("sh", "-i")
	shell.Dir, shell.Stdin, shell.Stdout, shell.Stderr = dir, program, program, program
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "WARDEN_HOST=unix://" + dir + "/s", "PS1=$ ", "ENV=", "GORACE=atexit_sleep_ms=0"}
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	program.Close()
	screen := bufio.NewReader(user)
	await := func(want string) (seen string) {
		t.Helper()
		for !strings.HasSuffix(seen, want) {
			b, err := screen.ReadByte()
			if err != nil {
				t.Fatalf("the screen ends with %q, %v, want %q", seen, err, want)
			}
			seen += string(b)
		}
		return seen
	}
	for _, c := range []struct {
		name, paste string
		refused     bool
	}{
		{"unmarked", "-----BEGIN\rtouch executed\r-----END\r", true},
		{"marked", "\x1b[200~-----BEGIN\rtouch executed\r-----END\r\x1b[201~\r", false},
		{"long", strings.Repeat("x", 5000) + "\r", false},
	} {
		await("$ ")
		io.WriteString(user, "./wardenctl secret create "+c.name+" -; echo exit $?\r")
		await("Value of the secret: ")
		io.WriteString(user, c.paste)
		if seen := await("exit "); strings.Contains(seen, "does not mark") != c.refused || strings.Contains(seen, "BEGIN") {
			t.Errorf("%s paste: the screen shows %q, want nothing of the paste, and refused = %v", c.name, seen, c.refused)
		}
	}
	await("$ ")
	io.WriteString(user, "exit\r")
	if err := shell.Wait(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir + "/executed"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the shell executed a part of the paste: %v", err)
	}
	var sizes []uint64
	for _, u := range f.uses {
		sizes = append(sizes, u.GetSizeBytes())
	}
	if want := []uint64{uint64(len("-----BEGIN\ntouch executed\n-----END\n")), 5000}; !slices.Equal(sizes, want) {
		t.Errorf("secrets of %d bytes are stored, want %d", sizes, want)
	}
}
