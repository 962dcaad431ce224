// Package prompt reads secrets from a terminal without echo. A secret may be typed or pasted, and
// may have any length up to the caller's limit.
//
// Enter ends an answer. Nearly all terminals mark the start and end of a paste (bracketed paste). A
// marked paste is accepted whole, including its line breaks, and must also be followed by Enter. An
// unmarked paste of several lines is recognised by the input that follows its first line. Ask
// refuses that answer, and discards the rest so that it reaches neither the next question nor the
// shell.
//
// Invariants:
//   - Ask never returns a partial answer.
//   - Input from before a question appeared is never part of its answer.
//   - The terminal's mode is restored, even after an interrupt, a signal or a panic.
//   - No error contains any part of an answer.
//
// References: termios(3), "Console Virtual Terminal Sequences" in the documentation of Windows,
// "Bracketed Paste Mode" in xterm's control sequences.
package prompt

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"warden"
)

const (
	look       = 100 * time.Millisecond // interval between checks for cancellation
	pasteGap   = 100 * time.Millisecond // how long to wait for the next line of a paste
	silence    = 300 * time.Millisecond // a pause this long means that a paste is over
	discardMax = 30 * time.Second       // limit for discarding input that never ends
)

// Terminal asks on one terminal. Use one for all questions of a process; not safe for concurrent
// use.
type Terminal struct {
	in          *os.File
	out         io.Writer
	asked       bool
	interrupted bool // once set, every later Ask fails
}

// On returns a Terminal that reads from in and writes its questions to out. It returns nil if in is
// not a terminal.
func On(in io.Reader, out io.Writer) *Terminal {
	if file, ok := in.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return &Terminal{in: file, out: out}
	}
	return nil
}

// Ask prompts for a secret and returns the answer, which has at most limit bytes. what names the
// secret and must begin with an ASCII letter. A single-line answer is returned without its line
// ending. The caller wipes the answer.
//
// Errors: CodeTooLarge; CodeInvalid if the answer may be incomplete or has stray control
// characters. After these two, asking again may help. CodeUnavailable if there is no answer because
// of Ctrl-D, a signal, a closed terminal or the end of ctx.
func (t *Terminal) Ask(ctx context.Context, what string, limit int) (answer []byte, err error) {
	return t.ask(ctx, what, limit, false)
}

// AskLines is like Ask, but also accepts an unmarked paste of several lines: the answer ends with
// the first line ending that no input follows. A slow connection can cut such an answer short, so
// use AskLines only for secrets that have a checksum.
func (t *Terminal) AskLines(ctx context.Context, what string, limit int) (answer []byte, err error) {
	return t.ask(ctx, what, limit, true)
}

func (t *Terminal) ask(ctx context.Context, what string, limit int, lines bool) (answer []byte, err error) {
	op := "reading the " + what
	if t.interrupted {
		return nil, warden.Errorf(warden.CodeUnavailable, op, "interrupted")
	}
	ctx, stop := signal.NotifyContext(ctx, interrupts...)
	defer stop()
	keys, restore, err := t.quiet()
	if err != nil {
		return nil, warden.Errorf(warden.CodeInternal, op, "preparing the terminal: %w", err)
	}
	t.mark(true)
	defer func() {
		if err != nil {
			t.discard(pasteGap)
		}
		t.mark(false)
		restore()
		fmt.Fprintln(t.out)
	}()
	if err := t.dropEarly(); err != nil {
		return nil, warden.Wrap(op, err)
	}
	t.asked = true
	fmt.Fprintf(t.out, "%s: ", strings.ToUpper(what[:1])+what[1:])
	l := newLine(keys, limit)
	l.lines = lines
	defer func() {
		if err != nil {
			clear(l.text[:cap(l.text)])
		}
	}()
	if err := t.read(ctx, l); err != nil {
		return nil, warden.Wrap(op, err)
	}
	return l.answer(), nil
}

// dropEarly discards the input that has arrived before a question, and tells the user. It fails if
// that input does not end. It also fails after an earlier question, because the input may be the
// delayed rest of that question's answer.
func (t *Terminal) dropEarly() error {
	early := t.discard(0)
	defer clear(early)
	if len(early) == 0 {
		return nil
	}
	if t.asked || t.waits(context.Background(), 0) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "input that arrived before the question appeared was discarded"),
			"wait for the question, then type or paste the answer")
	}
	fmt.Fprintln(t.out, "What you typed before this question was discarded.")
	return nil
}

func (t *Terminal) fd() int { return int(t.in.Fd()) }

// mark turns bracketed paste on or off. It writes to the terminal itself, because t.out may be a
// file.
func (t *Terminal) mark(on bool) {
	if os.Getenv("TERM") == "dumb" { // a dumb terminal would print the escape sequence
		return
	}
	sequence := "\x1b[?2004l"
	if on {
		sequence = "\x1b[?2004h"
	}
	t.control(sequence)
}

// read fills l with one answer.
func (t *Terminal) read(ctx context.Context, l *line) error {
	b := make([]byte, 4096)
	defer clear(b)
	for {
		if !t.waits(ctx, -1) {
			t.interrupted = true
			return warden.Errorf(warden.CodeUnavailable, "", "interrupted")
		}
		n, err := t.receive(b)
		if err != nil {
			return warden.Errorf(warden.CodeUnavailable, "", "%w", err)
		}
		for i, c := range b[:n] {
			ended := l.take(c)
			switch {
			case len(l.text) > l.limit:
				return warden.Errorf(warden.CodeTooLarge, "", "it has more than %d bytes", l.limit)
			case l.pasted != "":
				fmt.Fprint(t.out, l.pasted)
				l.pasted = ""
			case ended && l.lines && (c == '\r' || c == '\n') && (i+1 < n || t.waits(ctx, silence)):
				l.text = append(l.text, '\n')
			case ended:
				return t.end(l, c, b[i+1:n])
			}
		}
	}
}

// end checks a finished answer. enter is the byte that ended it, and rest is the input after that
// byte.
func (t *Terminal) end(l *line, enter byte, rest []byte) error {
	rest = append(rest[:len(rest):len(rest)], t.discard(pasteGap)...)
	defer clear(rest)
	switch {
	// A serial line sends CR LF for Enter, so that LF is not extra input.
	case len(rest) > 0 && (enter != '\r' || string(rest) != "\n"):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "more input followed the first line, probably from a paste that this terminal does not mark; all of it was discarded"),
			"use a file or a pipe, or paste in a terminal that supports bracketed paste")
	case l.stray:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "it has a control character, such as an arrow key sends; the input was discarded"),
			"edit only with Backspace, Ctrl-W and Ctrl-U; pass a value with control characters as a file or through a pipe")
	case l.void:
		return warden.Errorf(warden.CodeUnavailable, "", "no answer was given")
	}
	return nil
}

// waits waits for input, and reports whether any arrived before d passed or ctx ended. A negative d
// means no timeout.
func (t *Terminal) waits(ctx context.Context, d time.Duration) bool {
	for start := time.Now(); ctx.Err() == nil; {
		next := look
		if d >= 0 {
			next = max(0, min(look, d-time.Since(start)))
		}
		ready, err := t.poll(next + time.Millisecond)
		if ready || err != nil && err != syscall.EINTR {
			return true // the next read will report any error
		}
		// The last poll comes after the deadline, because input may have arrived while this process
		// was stalled.
		if next == 0 && err == nil {
			return false
		}
	}
	return false
}

// discard drops input until it pauses, and returns the first few bytes that it dropped. It waits up
// to gap for the first input, and for the duration silence after that.
func (t *Terminal) discard(gap time.Duration) (first []byte) {
	ctx, cancel := context.WithTimeout(context.Background(), discardMax)
	defer cancel()
	b := make([]byte, 4096)
	defer clear(b)
	for t.waits(ctx, gap) {
		n, err := t.receive(b)
		if err != nil {
			break
		}
		if len(first) < 2 {
			first = append(first, b[:min(n, 2)]...)
		}
		gap = silence
	}
	return first
}

// The escape sequences that mark the start and end of a paste.
const (
	pasteStart = "\x1b[200~"
	pasteEnd   = "\x1b[201~"
)

// line is an answer that is being read.
type line struct {
	text    []byte // never reallocated, so that one wipe is enough
	limit   int
	lines   bool   // an unmarked paste may have several lines
	seen    int    // how many bytes of the next paste mark have arrived
	pasting bool   // a paste has started and not ended
	start   int    // offset of the paste in text
	pasted  string // notice to print about a finished paste
	stray   bool   // a control character was typed
	void    bool   // Ctrl-D was typed on an empty answer
	keys    editKeys
}

// editKeys are the bytes that erase a character, erase the line, erase a word, and end the input.
// A key that the terminal does not have is 0.
type editKeys [4]byte

func newLine(keys editKeys, limit int) *line {
	return &line{text: make([]byte, 0, limit+1+len(pasteEnd)), limit: limit, keys: keys}
}

// take processes the next byte, and reports whether it ends the answer. The caller must stop as
// soon as l.text is longer than l.limit.
func (l *line) take(c byte) (ended bool) {
	mark := pasteStart
	if l.pasting {
		mark = pasteEnd
	}
	if c == mark[l.seen] {
		if l.seen++; l.seen == len(mark) {
			l.seen = 0
			l.turn()
		}
		return false
	}
	if l.pasting {
		l.text = append(append(l.text, mark[:l.seen]...), c)
		if l.seen = 0; c == pasteEnd[0] {
			l.text, l.seen = l.text[:len(l.text)-1], 1
		}
		return false
	}
	l.stray = l.stray || l.seen > 0
	if l.seen = 0; c == pasteStart[0] {
		l.seen = 1
		return false
	}
	return l.key(c)
}

// turn begins or ends a paste. Terminals send the line endings of a paste as carriage returns, so
// turn converts them back to newlines.
func (l *line) turn() {
	if l.pasting = !l.pasting; l.pasting {
		l.start = len(l.text)
		return
	}
	paste := l.text[l.start:]
	for i, c := range paste {
		if c == '\r' && (i+1 == len(paste) || paste[i+1] != '\n') {
			paste[i] = '\n'
		}
	}
	// A user who pastes a line ending may expect it to submit the answer.
	if bytes.IndexByte(paste, '\n') >= 0 {
		l.pasted = "(pasted; press Enter) "
	}
}

// key processes a typed byte, and reports whether it ends the answer.
func (l *line) key(c byte) (ended bool) {
	switch erase, kill, word, eof := l.keys[0], l.keys[1], l.keys[2], l.keys[3]; {
	case c == '\r' || c == '\n':
		return true
	case c != 0 && c == eof:
		l.void = len(l.text) == 0
		return true
	case c == 0x7f || c == '\b' || c != 0 && c == erase:
		l.text = withoutLast(l.text)
	case c != 0 && c == kill:
		l.text, l.stray = l.text[:0], false
	case c != 0 && c == word:
		l.text = bytes.TrimRight(l.text, " \t\n")
		l.text = l.text[:bytes.LastIndexAny(l.text, " \t\n")+1]
	case c < ' ' && c != '\t':
		l.stray = true
	default:
		l.text = append(l.text, c)
	}
	return false
}

// withoutLast returns b without its last character.
func withoutLast(b []byte) []byte {
	for i := len(b) - 1; i >= 0; i-- {
		if b[i]&0xc0 != 0x80 { // not a UTF-8 continuation byte
			return b[:i]
		}
	}
	return b[:0]
}

// answer returns the text. If the text is a single line, answer drops its line ending, as if the
// line had been typed.
func (l *line) answer() []byte {
	if i := bytes.IndexByte(l.text, '\n'); i >= 0 && i == len(l.text)-1 {
		return bytes.TrimSuffix(l.text[:i], []byte("\r"))
	}
	return l.text
}
