package prompt_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/prompt"
	"warden/test/leaktest"
	"warden/test/ptytest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const (
	limit = 500 << 10
	piece = 2048 // how many bytes the kernel passes to a terminal at once
	// pause is the delay of one piece that counts as a stall. Ask stops discarding input after
	// twice this time, and the delays of two pieces can add up.
	pause = 50 * time.Millisecond
)

// keyboard is where questions appear; it answers each with the next keys.
type keyboard struct {
	bytes.Buffer
	user  *os.File
	keys  []string
	typed chan error

	mu       sync.Mutex // guards the fields below
	since    time.Time  // when the last piece was written; zero unless more pieces follow
	didPause bool
}

func (k *keyboard) Write(p []byte) (int, error) {
	if bytes.HasSuffix(p, []byte(": ")) && len(k.keys) > 0 {
		keys := k.keys[0]
		k.keys = k.keys[1:]
		go func() { // ends when all is read: a terminal takes only so much
			k.typed <- k.press(keys)
		}()
	}
	return k.Buffer.Write(p)
}

// press writes keys to the terminal, and notes whether it paused between two pieces.
func (k *keyboard) press(keys string) error {
	if len(keys) > piece {
		k.note(time.Now())
		defer k.note(time.Time{})
	}
	for some := range slices.Chunk([]byte(keys), piece) {
		if _, err := k.user.Write(some); err != nil {
			return err
		}
		if len(keys) > piece {
			k.note(time.Now())
		}
	}
	return nil
}

// note records whether the current piece was late, and starts timing the next piece at since. A
// zero time means that no piece follows.
func (k *keyboard) note(since time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.didPause = k.didPause || k.isLate()
	k.since = since
}

// isLate reports whether the next piece is overdue. The caller holds k.mu.
func (k *keyboard) isLate() bool { return !k.since.IsZero() && time.Since(k.since) >= pause }

// hasPaused reports whether a busy machine has held up the keys, so that they seemed to have ended.
func (k *keyboard) hasPaused() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.didPause || k.isLate()
}

// dropRest discards the terminal's input until all keys are written.
func (k *keyboard) dropRest(t *testing.T, program *os.File) {
	t.Helper()
	for isTyped := false; !isTyped; <-time.After(time.Millisecond) {
		isTyped = len(k.typed) > 0
		if err := unix.IoctlSetInt(int(program.Fd()), unix.TCFLSH, unix.TCIFLUSH); err != nil {
			t.Fatal(err)
		}
	}
}

func ask(t *testing.T, keys string) (string, error) {
	t.Helper()
	user, program := ptytest.Open(t)
	k := &keyboard{user: user, keys: []string{keys}, typed: make(chan error, 1)}
	got, err := prompt.On(program, k).Ask(t.Context(), "value", limit)
	// Ask discards a refused paste only until the input pauses, and is right to leave the rest.
	if err != nil && k.hasPaused() {
		k.dropRest(t, program)
	}
	if werr := <-k.typed; werr != nil {
		t.Fatal(werr)
	}
	if err != nil && got != nil {
		t.Errorf("Ask = %q, %v, want no part of an answer with an error", got, err)
	}
	if !ptytest.Echoes(t, program) {
		t.Error("the terminal does not echo any more")
	}
	left, lerr := unix.IoctlGetInt(int(program.Fd()), unix.TIOCINQ)
	if lerr != nil || left > 0 {
		t.Errorf("%d bytes are left for the shell, %v, want none", left, lerr)
	}
	return string(got), err
}

const (
	pem   = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIA\n-----END PRIVATE KEY-----\n"
	start = "\x1b[200~"
	end   = "\x1b[201~"
)

func asPasted(s string) string { return start + strings.ReplaceAll(s, "\n", "\r") + end }

// Ask returns the complete answer, whether it was typed, edited or pasted, even if it has many
// lines.
func TestAnswersAreWhole(t *testing.T) {
	long := strings.Repeat("0123456789", 500)
	full := strings.Repeat("line of a long value\n", limit/21)
	for name, c := range map[string]struct{ keys, want string }{
		"typed":                             {"pässword\r", "pässword"},
		"typed, another Enter":              {"password\n", "password"},
		"typed on a serial line":            {"password\r\n", "password"},
		"nothing":                           {"\r", ""},
		"longer than a terminal's line":     {long + "\r", long},
		"edited":                            {"secrex\x7ft\r", "secret"},
		"edited UTF-8":                      {"aé\x7fb\r", "ab"},
		"begun anew":                        {"wrong\x15right\r", "right"},
		"without the last word":             {"two words \x17x\r", "two x"},
		"nothing to take back":              {"\x7f\x17\x15a\r", "a"},
		"ended by Ctrl-D":                   {"password\x04", "password"},
		"an arrow key, then begun anew":     {"ab\x1b[D\x15abc\r", "abc"},
		"pasted key":                        {asPasted(pem) + "\r", pem},
		"pasted with its line ends as are":  {start + "a\r\nb\nc\r" + end + "\r", "a\r\nb\nc\n"},
		"pasted line":                       {asPasted("password") + "\r", "password"},
		"pasted line with its end":          {asPasted("password\n") + "\r", "password"},
		"pasted up to the limit":            {asPasted(full) + "\r", full},
		"pasted between typed":              {"a" + asPasted("b\nc") + "d\r", "ab\ncd"},
		"pasted twice":                      {asPasted("a\n") + asPasted("b\n") + "\r", "a\nb\n"},
		"pasted with what looks like marks": {start + "a\x1b[20\x1b\x1b[2001~\x1b[200~b\r" + "c" + end + "\r", "a\x1b[20\x1b\x1b[2001~\x1b[200~b\nc"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got, err := ask(t, c.keys); got != c.want || err != nil {
				t.Errorf("Ask, typed %.80q = %.80q (%d bytes), %v, want %.80q (%d bytes)", c.keys, got, len(got), err, c.want, len(c.want))
			}
		})
	}
}

// Ask fails instead of returning an answer that may be incomplete or hold a stray control
// character.
func TestPartsAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		keys string
		want warden.Code
		says string
	}{
		"pasted without marks":            {strings.ReplaceAll(pem, "\n", "\r"), warden.CodeInvalid, "does not mark"},
		"many lines without marks":        {strings.Repeat("touch /tmp/x\r", 5000), warden.CodeInvalid, "does not mark"},
		"two lines of a serial line":      {"a\r\nb", warden.CodeInvalid, "does not mark"},
		"a paste, a line and another one": {asPasted(pem) + "\rls\r", warden.CodeInvalid, "does not mark"},
		"pasted over the limit":           {asPasted(strings.Repeat("x", limit+1)) + "\r", warden.CodeTooLarge, "more than 512000 bytes"},
		"pasted far over the limit":       {asPasted(strings.Repeat("x\n", limit)) + "\r", warden.CodeTooLarge, "more than 512000 bytes"},
		"an arrow key":                    {"ab\x1b[Dc\r", warden.CodeInvalid, "control character"},
		"Escape":                          {"ab\x1b\r", warden.CodeInvalid, "control character"},
		"Ctrl-D":                          {"\x04", warden.CodeUnavailable, "no answer"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := ask(t, c.keys)
			if warden.CodeOf(err) != c.want || !strings.Contains(err.Error(), c.says) {
				t.Errorf("Ask, typed %.80q = %v [%s], want %q [%s]", c.keys, err, warden.CodeOf(err), c.says, c.want)
			}
		})
	}
}

func TestPastesAreAskedForAndConfirmed(t *testing.T) {
	user, program := ptytest.Open(t)
	k := &keyboard{user: user, keys: []string{asPasted(pem) + "\r"}, typed: make(chan error, 1)}
	if _, err := prompt.On(program, k).Ask(t.Context(), "value", limit); err != nil {
		t.Fatal(err)
	}
	if want := "Value: (pasted; press Enter) \n"; k.String() != want {
		t.Errorf("Ask wrote %q, want %q", k.String(), want)
	}
	screen := make([]byte, len("\x1b[?2004h\x1b[?2004l"))
	if _, err := io.ReadFull(user, screen); err != nil || string(screen) != "\x1b[?2004h\x1b[?2004l" {
		t.Errorf("the terminal was sent %q, %v, want that pastes be marked during the question", screen, err)
	}
}

// The input may be meant for another question, or for the shell.
func TestInputBeforeTheFirstQuestionIsNoAnswer(t *testing.T) {
	for name, early := range map[string]string{
		"a line": "y\n", "half a line": "y", "Enter": "\n", "Ctrl-D": "\x04", "a paste": asPasted("a\nb\n") + "\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			user, program := ptytest.Open(t)
			for _, ask := range []func(*prompt.Terminal, context.Context, string, int) ([]byte, error){
				(*prompt.Terminal).Ask, (*prompt.Terminal).AskLines,
			} {
				io.WriteString(user, early)
				k := &keyboard{user: user, keys: []string{"answer\r"}, typed: make(chan error, 1)}
				got, err := ask(prompt.On(program, k), t.Context(), "value", limit)
				if string(got) != "answer" || err != nil || !strings.Contains(k.String(), "was discarded") {
					t.Fatalf("Ask after %q = %q, %v with the screen %q, want the later answer and a notice", early, got, err, k)
				}
			}
		})
	}
}

// Input that is typed or pasted between two questions answers neither.
func TestInputBeforeALaterQuestionIsNoAnswer(t *testing.T) {
	user, program := ptytest.Open(t)
	k := &keyboard{user: user, keys: []string{"first\r", "third\r"}, typed: make(chan error, 2)}
	p := prompt.On(program, k)
	if got, err := p.Ask(t.Context(), "value 1", limit); string(got) != "first" || err != nil {
		t.Fatalf("Ask = %q, %v, want the first answer", got, err)
	}
	io.WriteString(user, "late line of a paste\n")
	if n, err := unix.Poll([]unix.PollFd{{Fd: int32(program.Fd()), Events: unix.POLLIN}}, 60_000); n != 1 {
		t.Fatalf("waiting for the terminal to pass the line on: %d, %v", n, err)
	}
	if got, err := p.Ask(t.Context(), "value 2", limit); got != nil || warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Ask, with input before the question = %q, %v, want %s", got, err, warden.CodeInvalid)
	}
	if got, err := p.Ask(t.Context(), "value 3", limit); string(got) != "third" || err != nil {
		t.Errorf("Ask, afterwards = %q, %v, want the third answer", got, err)
	}
}

// writes calls itself with what is written.
type writes func(string)

func (w writes) Write(p []byte) (int, error) {
	w(string(p))
	return len(p), nil
}

func TestSignalsGiveTheTerminalBack(t *testing.T) {
	for _, s := range []unix.Signal{unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGTSTP} {
		_, program := ptytest.Open(t)
		out := writes(func(text string) {
			if !strings.HasSuffix(text, ": ") {
				return
			}
			if ptytest.Echoes(t, program) {
				t.Error("the question is out before echo is off")
			}
			if err := unix.Kill(os.Getpid(), s); err != nil {
				t.Error(err)
			}
		})
		if got, err := prompt.On(program, out).Ask(t.Context(), "value", limit); got != nil || warden.CodeOf(err) != warden.CodeUnavailable {
			t.Errorf("Ask, after %v = %q, %v, want %s", s, got, err, warden.CodeUnavailable)
		}
		if !ptytest.Echoes(t, program) {
			t.Errorf("after %v the terminal does not echo any more", s)
		}
	}
}

func TestInterruptedTerminalAsksNothingMore(t *testing.T) {
	_, program := ptytest.Open(t)
	p := prompt.On(program, io.Discard)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 {
		if _, err := p.Ask(ctx, "value", limit); warden.CodeOf(err) != warden.CodeUnavailable || !ptytest.Echoes(t, program) {
			t.Errorf("Ask, interrupted = %v, echo %v, want %s and the terminal as it was", err, ptytest.Echoes(t, program), warden.CodeUnavailable)
		}
		ctx = t.Context()
	}
}
