package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"
)

// display shows a few lines on a terminal and replaces them in place. Where out is nil it shows
// nothing.
type display struct {
	out  *os.File
	last []string
}

// rows returns how many lines there is room for.
func (d *display) rows() int {
	const most, least = 25, 5
	if d.out == nil {
		return most
	}
	_, height, err := term.GetSize(int(d.out.Fd()))
	if err != nil || height == 0 {
		return most
	}
	return max(least, min(most, height-1))
}

// show replaces the previously shown lines. It truncates lines at the terminal's width, because a
// wrapped line could not be overwritten.
func (d *display) show(lines []string) {
	if d.out == nil || slices.Equal(lines, d.last) {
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
	_, _ = d.out.WriteString(b.String())
}
