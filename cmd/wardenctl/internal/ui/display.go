package ui

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"
)

// Display shows a few lines on a terminal and replaces them in place. If Out is nil, it shows
// nothing.
type Display struct {
	Out  *os.File
	last []string
}

// Rows returns how many lines there is room for.
func (d *Display) Rows() int { return min(usualRows, d.Height()) }

const usualRows = 25

// Height returns how many lines fit on the terminal. Unlike Rows, it may exceed usualRows.
func (d *Display) Height() int {
	const least = 5
	if d.Out == nil {
		return usualRows
	}
	_, height, err := term.GetSize(int(d.Out.Fd()))
	if err != nil || height == 0 {
		return usualRows
	}
	return max(least, height-1)
}

// Show replaces the previously shown lines. It truncates lines at the terminal's width, because a
// wrapped line could not be overwritten.
func (d *Display) Show(lines []string) {
	if d.Out == nil || slices.Equal(lines, d.last) {
		return
	}
	const noWrap, wrap, clearDown = "\x1b[?7l", "\x1b[?7h", "\x1b[J"
	var b strings.Builder
	switch dumb := os.Getenv("TERM") == "dumb"; {
	case dumb: // a dumb terminal cannot overwrite, so print only the new lines
		for _, line := range lines {
			if !slices.Contains(d.last, line) {
				b.WriteString(line + "\n")
			}
		}
	default:
		if len(d.last) > 0 {
			fmt.Fprintf(&b, "\r\x1b[%dA", len(d.last))
		}
		b.WriteString(clearDown + noWrap + strings.Join(lines, "\n") + "\n" + wrap)
	}
	d.last = lines
	_, _ = d.Out.WriteString(b.String())
}
