package ui

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// ByteProgress shows a growing number of bytes: on one changing line at a terminal, and otherwise
// on a new line every few seconds. Safe for concurrent use.
type ByteProgress struct {
	to   io.Writer
	verb string

	mu    sync.Mutex // guards the fields below
	bytes uint64
	drawn time.Time
	open  bool // the cursor is at the end of the changing line
}

// NewByteProgress returns a display whose lines begin with the verb. A quiet one shows nothing.
func NewByteProgress(to io.Writer, verb string, quiet bool) *ByteProgress {
	if quiet {
		to = io.Discard
	}
	return &ByteProgress{to: to, verb: verb, drawn: time.Now()}
}

// Write counts the bytes.
func (p *ByteProgress) Write(data []byte) (int, error) {
	p.Add(len(data))
	return len(data), nil
}

// Add counts n more bytes.
func (p *ByteProgress) Add(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += uint64(n)
	switch since := time.Since(p.drawn); {
	case n == 0:
	case since >= 100*time.Millisecond && TerminalOf(p.to) != nil:
		fmt.Fprintf(p.to, "\r%s %-9s", p.verb, Amount(p.bytes))
		p.drawn, p.open = time.Now(), true
	case since >= 5*time.Second:
		fmt.Fprintf(p.to, "%s %s\n", p.verb, Amount(p.bytes))
		p.drawn = time.Now()
	}
}

// End completes the changing line.
func (p *ByteProgress) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open {
		fmt.Fprintf(p.to, "\r%s %-9s\n", p.verb, Amount(p.bytes))
	}
	p.open = false
}

// Amount formats a number of bytes in a unit in which a small number does not read as zero.
func Amount(n uint64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n <= 1<<20/20: // would be rounded to 0.0 MiB
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
