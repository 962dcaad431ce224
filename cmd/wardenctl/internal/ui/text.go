package ui

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/docker/go-units"

	"warden"
	"warden/internal/shellword"
)

// shortIDLength is how many characters of an ID tables show, as Docker's do.
const shortIDLength = 12

func ShortID(id string) string { return id[:min(len(id), shortIDLength)] }

// Clean replaces what could drive a terminal or break a table (control and format characters,
// invalid UTF-8) by escapes. Host names, versions and messages are reported by nodes, which are not
// trusted. Pure.
func Clean(s string) string {
	if strings.IndexFunc(s, Unprintable) < 0 && utf8.ValidString(s) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		case Unprintable(r) && r < 0x100:
			fmt.Fprintf(&b, `\x%02x`, r)
		case Unprintable(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
		i += size
	}
	return b.String()
}

func Unprintable(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Cf, r) }

// CleanLines is like Clean, but keeps newlines and tabs. Pure.
func CleanLines(s string) string {
	lines := strings.Split(s, "\n")
	for i, line := range lines {
		cells := strings.Split(line, "\t")
		for j, cell := range cells {
			cells[j] = Clean(cell)
		}
		lines[i] = strings.Join(cells, "\t")
	}
	return strings.Join(lines, "\n")
}

// Title returns s with an upper-case first letter.
func Title(s string) string {
	if s == "" {
		return ""
	}
	r, size := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(r)) + s[size:]
}

// Ago returns the time since ns in Docker's words, or "" if ns is 0. A time in the future, from
// another host's clock, counts as now. Pure.
func Ago(ns int64, now time.Time) string {
	if ns == 0 {
		return ""
	}
	return Span(max(0, now.Sub(time.Unix(0, ns)))) + " ago"
}

// Span returns a rounded length of time in Docker's words. Pure.
func Span(d time.Duration) string {
	if d > 24*time.Hour { // HumanDuration would call ten years less a second "9 years".
		d = d.Round(time.Hour)
	}
	return strings.ToLower(units.HumanDuration(d))
}

// Moment returns a time for people: UTC, whole seconds; "" for 0. Pure.
func Moment(ns int64) string {
	if ns == 0 {
		return ""
	}
	return warden.FormatTime(time.Unix(0, ns))
}

// LabelText returns labels as "k=v,k2=v2", sorted. Pure.
func LabelText(labels map[string]string) string {
	words := make([]string, 0, len(labels))
	for k, v := range labels {
		words = append(words, k+"="+v)
	}
	slices.Sort(words)
	return strings.Join(words, ",")
}

// ShellValue returns s as the value of an assignment in a POSIX shell.
func ShellValue(s string) string { return shellword.Quote(Clean(s)) }

// WriteLines prints a heading and the indented lines. It prints nothing if there are no lines.
func WriteLines(w io.Writer, head string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, head)
	for _, line := range lines {
		fmt.Fprintf(w, "  %s\n", Clean(line))
	}
}
