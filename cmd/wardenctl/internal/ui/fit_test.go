//go:build linux

package ui

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden/test/ptytest"
)

const longError = "pulling 127.0.0.1:5999/shop/api:1.4: the registry refused the connection"

// twoTasks is a listing with a piece for each row.
var twoTasks = Listing{
	Fields: []string{"ID", "Name", "Node", "Error"}, Shown: []string{"ID", "Name", "Node", "Error"},
	Rows: func(yield func([]Row, error) bool) {
		_ = yield([]Row{{"ID": "4wmwng9nelex", "Name": "web.1", "Node": "東京", "Error": ""}}, nil) &&
			yield([]Row{{"ID": "e6lz5x3c2lbf", "Name": "api.1", "Node": "w1", "Error": longError}}, nil)
	},
}

func TestTablesFitATerminal(t *testing.T) {
	for columns, want := range map[int]string{
		120: `
ID             NAME      NODE      ERROR
4wmwng9nelex   web.1     東京
e6lz5x3c2lbf   api.1     w1        ` + longError,
		50: `
ID             NAME      NODE      ERROR
4wmwng9nelex   web.1     東京

ID            NAME   NODE
e6lz5x3c2lbf  api.1  w1
    ERROR: pulling 127.0.0.1:5999/shop/api:1.4:
      the registry refused the connection`,
		25: `
ID            NAME   NODE
4wmwng9nelex  web.1  東京
e6lz5x3c2lbf  api.1  w1
    ERROR: pulling
      127.0.0.1:5999/shop/api:1.4:
      the registry
      refused the
      connection`,
	} {
		got := ptytest.Screen(t, columns, func(w io.Writer) { twoTasks.Write(&CheckedWriter{W: w}, "") })
		if "\n"+got != want+"\n" {
			t.Errorf("Write(%d columns) =\n%swant%s", columns, got, want)
		}
	}
}

func TestOnlyDefaultTablesAreFitted(t *testing.T) {
	for _, c := range []struct {
		columns int
		format  string
		wide    bool
	}{{0, "", false}, {30, "", true}, {30, "table", false}, {30, "json", false}, {30, `table {{.ID}}\t{{.Error}}`, false}} {
		l := twoTasks
		l.Wide = c.wide
		var piped bytes.Buffer
		l.Write(&piped, c.format)
		if got := ptytest.Screen(t, c.columns, func(w io.Writer) { l.Write(w, c.format) }); got != piped.String() {
			t.Errorf("Write(%+v) =\n%swant what a pipe gets:\n%s", c, got, &piped)
		}
	}
}

// The rows of a listing arrive in pieces, and the header must appear once even if some are empty. A
// filter can empty a piece, and `volume ls` may send an empty piece before its claims.
func TestEmptyPiecesAddNoHeader(t *testing.T) {
	for want, pieces := range map[string][][]Row{
		"ID             NAME\n4wmwng9nelex   web\n": {nil, {{"ID": "4wmwng9nelex", "Name": "web"}}, nil},
		"ID        NAME\n":                          {nil, nil},
	} {
		l := Table(nil, "ID", "Name")
		l.Rows = func(yield func([]Row, error) bool) {
			for _, piece := range pieces {
				yield(piece, nil)
			}
		}
		if got := ptytest.Screen(t, 80, func(w io.Writer) { l.Write(w, "") }); got != want {
			t.Errorf("Write(%v) = %q, want %q", pieces, got, want)
		}
	}
}

func TestShortColumnsStayFromTheLeft(t *testing.T) {
	got := (&fitter{room: 24}).piece("ID\tNAME\tSTATUS\tVERSION\na\tm1\tUnreachable\t0.3\n")
	if want := "ID  NAME  STATUS\na   m1    Unreachable\n    VERSION: 0.3\n"; got != want {
		t.Errorf("piece = %q, want %q", got, want)
	}
}

func TestWriteTable(t *testing.T) {
	const lines = "ID\tREASON\nabc\tits node was removed\n"
	var piped bytes.Buffer
	WriteTable(&piped, lines, 0)
	if want := "ID    REASON\nabc   its node was removed\n"; piped.String() != want {
		t.Errorf("WriteTable(a pipe) = %q, want %q", &piped, want)
	}
	got := ptytest.Screen(t, 20, func(w io.Writer) { WriteTable(w, lines, 0) })
	if want := "ID\nabc\n    REASON: its node\n      was removed\n"; got != want {
		t.Errorf("WriteTable(20 columns) = %q, want %q", got, want)
	}
}

// Every word stays whole, and only a line with a single word may be too long.
func TestFittingLosesNothing(t *testing.T) {
	word := rapid.StringMatching(`[a-z東😀]{1,30}`)
	rapid.Check(t, func(t *rapid.T) {
		f := &fitter{room: rapid.IntRange(1, 200).Draw(t, "room")}
		lines, out, missing := "A\tB\tC\tD\n", "", map[string]int{}
		for range rapid.IntRange(1, 5).Draw(t, "pieces") {
			cells := []string{word.Draw(t, "ID")}
			for range 3 {
				cells = append(cells, strings.Join(rapid.SliceOfN(word, 0, 6).Draw(t, "cell"), " "))
			}
			for w := range strings.FieldsSeq(strings.Join(cells, " ")) {
				missing[w]++
			}
			out, lines = out+f.piece(lines+strings.Join(cells, "\t")+"\n"), ""
		}
		for line := range strings.SplitSeq(out, "\n") {
			words := strings.Fields(line)
			if len(words) > 1 && screenWidth(line) > f.room {
				t.Fatalf("the line %q is wider than %d", line, f.room)
			}
			for _, w := range words {
				missing[w]--
			}
		}
		for w, n := range missing {
			if n > 0 {
				t.Fatalf("the table lacks %q:\n%s", w, out)
			}
		}
	})
}

func TestScreenWidth(t *testing.T) {
	for text, want := range map[string]int{
		"web": 3, "東京": 4, "e\u0301": 1, "😀": 2, "⚠\ufe0f": 2, "⚡\ufe0f": 2, "Ａ": 2,
	} {
		if got := screenWidth(text); got != want {
			t.Errorf("screenWidth(%q) = %d, want %d", text, got, want)
		}
	}
}

func TestWrapBreaksALongListAfterCommas(t *testing.T) {
	if got, want := wrap("a,b one,two,three", "  ", 12), "a,b one,two,\n  three\n"; got != want {
		t.Errorf("wrap = %q, want %q", got, want)
	}
}
