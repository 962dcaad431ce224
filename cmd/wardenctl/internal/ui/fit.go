package ui

import (
	"cmp"
	"io"
	"runtime"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/term"
	"golang.org/x/text/width"
)

// fitter lays a table out for a terminal, and cuts nothing. If the table is too wide, its widest
// columns leave it. Their cells stand below their rows, as "HEADER: text". These lines are
// indented, so the text of a node cannot pass for a row.
type fitter struct {
	room   int      // the terminal's width
	header []string // nil before the first piece
	widest []int    // for each column, the width of its widest cell so far, without the header
	starts []int    // for each column, its position in a line, or below
}

const (
	below    = -1 // the position of a column that has left the table
	tightGap = 2  // between the columns of a table that is too wide for columnGap
	// The first columns say what a row is about, so they are the last to leave.
	namingColumns = 2
	shortColumn   = 26 // the width of "Running about a minute ago"
	belowIndent   = "    "
)

// fitterFor returns nil unless w is a terminal that knows its width.
func fitterFor(w io.Writer) *fitter {
	if checked, ok := w.(*CheckedWriter); ok {
		w = checked.W
	}
	terminal := TerminalOf(w)
	if terminal == nil {
		return nil
	}
	room, _, err := term.GetSize(int(terminal.Fd()))
	if err != nil || room <= 0 {
		return nil
	}
	if runtime.GOOS == "windows" {
		room-- // An old console adds an empty line after a full one.
	}
	return &fitter{room: room}
}

// piece lays out the next lines of the table. Tabs separate their cells, and the first line of the
// first piece is the header. If a later piece needs another layout, it repeats the header.
func (f *fitter) piece(lines string) string {
	var rows [][]string
	for line := range strings.Lines(lines) {
		cells := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if f.header == nil {
			f.header, f.widest = cells, make([]int, len(cells))
			continue
		}
		for i, cell := range cells {
			f.widest[i] = max(f.widest[i], screenWidth(cell))
		}
		rows = append(rows, cells)
	}
	var out strings.Builder
	if starts := f.layout(); !slices.Equal(starts, f.starts) {
		if f.starts != nil {
			out.WriteByte('\n')
		}
		f.starts = starts
		out.WriteString(f.inColumns(f.header))
	}
	for _, cells := range rows {
		out.WriteString(f.inColumns(cells))
		out.WriteString(f.belowRow(cells))
	}
	return out.String()
}

// layout returns the position of each column.
func (f *fitter) layout() []int {
	gone := make([]bool, len(f.header))
	place := func(least, gap int) (starts []int, fits bool) {
		next, end := 0, 0
		for i, name := range f.header {
			if gone[i] {
				starts = append(starts, below)
				continue
			}
			starts, end = append(starts, next), next+max(f.widest[i], screenWidth(name))
			next = max(next+least, end+gap)
		}
		return starts, end <= f.room
	}
	if starts, fits := place(columnMin, columnGap); fits {
		return starts
	}
	// The first column always stays. The others get their places in this order: the short ones from
	// left to right, the long ones by width, and last the empty ones, which add no line below a
	// row.
	claim := func(i int) int {
		if i < namingColumns {
			return 0
		}
		return max(shortColumn, cmp.Or(f.widest[i], 1<<30))
	}
	var order []int
	for i := 1; i < len(gone); i++ {
		order, gone[i] = append(order, i), true
	}
	slices.SortStableFunc(order, func(a, b int) int { return claim(a) - claim(b) })
	for _, i := range order {
		gone[i] = false
		_, fits := place(0, tightGap)
		gone[i] = !fits
	}
	starts, _ := place(0, tightGap)
	return starts
}

// inColumns returns the line with the cells of the columns that have stayed in the table.
func (f *fitter) inColumns(cells []string) string {
	line, end := "", 0
	for i, cell := range cells {
		if f.starts[i] != below && cell != "" {
			line += strings.Repeat(" ", f.starts[i]-end) + cell
			end = f.starts[i] + screenWidth(cell)
		}
	}
	return line + "\n"
}

// belowRow returns the lines with the other cells. Short cells share a line.
func (f *fitter) belowRow(cells []string) string {
	var lines []string
	for i, cell := range cells {
		if f.starts[i] != below || cell == "" {
			continue
		}
		text := strings.TrimSpace(f.header[i]) + ": " + strings.TrimSpace(cell)
		if last := len(lines) - 1; last >= 0 && screenWidth(lines[last])+columnGap+screenWidth(text) <= f.room {
			lines[last] += strings.Repeat(" ", columnGap) + text
		} else {
			lines = append(lines, belowIndent+text)
		}
	}
	var out strings.Builder
	for _, line := range lines {
		out.WriteString(wrap(line, belowIndent+"  ", f.room))
	}
	return out.String()
}

// Columns returns the width of the terminal w, or 80 if the width is unknown.
func Columns(w io.Writer) int {
	if f := fitterFor(w); f != nil {
		return f.room
	}
	return 80
}

// Wrap breaks a clean line between words, and indents the further lines. It never breaks a command
// in backticks, so that the command can be copied. Pure.
func Wrap(line, indent string, room int) string {
	const glue = "\x00" // takes one column, like the space that it stands for
	parts := strings.Split(line, "`")
	for i := 1; i < len(parts)-1; i += 2 {
		parts[i] = strings.ReplaceAll(parts[i], " ", glue)
	}
	return strings.ReplaceAll(wrap(strings.Join(parts, "`"), indent, room), glue, " ")
}

// wrap breaks a line between words, and indents the further lines. It breaks a word that is too
// long for a line only after its commas. The terminal wraps what is still too long, so that an ID
// or a name can be copied in one piece. Pure.
func wrap(line, indent string, room int) string {
	var out strings.Builder
	at, gap := 0, "" // gap holds the spaces before the next word
	for word := range strings.SplitSeq(line, " ") {
		parts := []string{word}
		if len(indent)+screenWidth(word) > room {
			parts = strings.SplitAfter(word, ",")
		}
		for _, part := range parts {
			if part == "" {
				continue
			}
			if at > 0 && at+len(gap)+screenWidth(part) > room {
				out.WriteByte('\n')
				at, gap = 0, indent
			}
			out.WriteString(gap + part)
			at, gap = at+len(gap)+screenWidth(part), ""
		}
		gap += " "
	}
	return out.String() + "\n"
}

// screenWidth returns how many columns of a terminal the clean text takes. Pure.
func screenWidth(text string) (n int) {
	last := 0 // the width of the last character
	for _, r := range text {
		switch kind := width.LookupRune(r).Kind(); {
		case r == '\ufe0f' && last == 1: // U+FE0F turns a narrow character into a wide emoji
			n, last = n+1, 2
		case r > unicode.MaxASCII && unicode.In(r, unicode.Mn, unicode.Me):
		case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
			n, last = n+2, 2
		default:
			n, last = n+1, 1
		}
	}
	return n
}
