package ui

import (
	"bytes"
	"io"
	"iter"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"warden"
)

// Row holds the cells of one line, keyed by placeholder. Most cells are strings; a few are
// booleans.
type Row map[string]any

// Listing is a list to print. Fields names the placeholders that --format may use, and Shown names
// the columns of the default table. The rows arrive in pieces, and an error ends them.
type Listing struct {
	Fields []string
	Shown  []string
	Key    string // the placeholder that --quiet prints; "": ID
	Rows   iter.Seq2[[]Row, error]
	Wide   bool // do not fit the default table to a terminal
}

// Table returns a listing of rows whose default table has a column for each of the fields.
func Table(rows []Row, fields ...string) Listing {
	return Listing{Fields: fields, Shown: fields, Rows: RowsOf(rows)}
}

// RowsOf returns a sequence that yields all rows as one piece.
func RowsOf(rows []Row) iter.Seq2[[]Row, error] {
	return func(yield func([]Row, error) bool) { yield(rows, nil) }
}

// Write prints the rows by a template. It prints a table if format is empty or starts with "table",
// and one JSON object per line if format is "json". An unknown placeholder is an error even if
// there are no rows. Each piece is written as it arrives. Without a format, the table fits the
// width of a terminal. Errors: CodeUsage, and those of the rows.
func (l Listing) Write(w io.Writer, format string) error {
	var fit *fitter
	if format == "" && !l.Wide {
		fit = fitterFor(w)
	}
	if format == "json" {
		format = "{{json .}}"
	}
	columns, isTable := strings.CutPrefix(format, "table")
	if format == "" || isTable && strings.TrimSpace(columns) == "" {
		isTable = true
		columns = "{{." + strings.Join(l.Shown, "}}\t{{.") + "}}"
	}
	tmpl, err := parseTemplate(unescape(strings.TrimSpace(columns)))
	if err != nil {
		return err
	}
	header := make(Row, len(l.Fields))
	for _, f := range l.Fields {
		header[f] = headerOf(f)
	}
	var out bytes.Buffer
	if err := tmpl.Execute(&out, header); err != nil {
		return l.badPlaceholder(err)
	}
	out.WriteByte('\n')
	if !isTable {
		out.Reset()
	}
	var widths []int // of the table's columns
	for rows, err := range l.Rows {
		if err != nil {
			return err
		}
		for _, r := range rows {
			safe := make(Row, len(r))
			for k, v := range r {
				if s, ok := v.(string); ok && format != "{{json .}}" {
					v = Clean(s) // JSON output does its own escaping
				}
				safe[k] = v
			}
			if err := tmpl.Execute(&out, safe); err != nil {
				return l.badPlaceholder(err)
			}
			out.WriteByte('\n')
		}
		switch {
		case !isTable:
			_, err = w.Write(out.Bytes())
		case fit != nil && len(rows) == 0:
			continue // The header waits for the first row, which decides the layout.
		case fit != nil:
			_, err = io.WriteString(w, fit.piece(out.String()))
		case widths == nil:
			widths = widthsOf(out.Bytes())
			_, err = w.Write(tabulate(out.Bytes(), columnMin))
		default:
			_, err = w.Write(align(out.Bytes(), widths))
		}
		if err != nil {
			return WriteFailed(err)
		}
		out.Reset()
	}
	if fit != nil && out.Len() > 0 { // the header of a table without rows
		_, err = io.WriteString(w, fit.piece(out.String()))
	}
	return WriteFailed(err)
}

// WriteTable prints a table that has no --format. Tabs separate the clean cells of its lines, and
// the first line is the header. At a terminal the table fits the width; elsewhere, no column is
// narrower than least.
func WriteTable(w io.Writer, lines string, least int) (err error) {
	if fit := fitterFor(w); fit != nil {
		_, err = io.WriteString(w, fit.piece(lines))
	} else {
		_, err = w.Write(tabulate([]byte(lines), least))
	}
	return WriteFailed(err)
}

// tabulate aligns the cells of the lines in columns that are no narrower than least. Pure.
func tabulate(lines []byte, least int) []byte {
	var table bytes.Buffer
	tw := tabwriter.NewWriter(&table, least, 1, columnGap, ' ', 0)
	tw.Write(lines)
	tw.Flush()
	return table.Bytes()
}

// The minimum width of a table's column, and the minimum gap after its widest cell.
const (
	columnMin = 10
	columnGap = 3
)

// widthsOf returns the column widths that a tabwriter would choose for the lines. Pure.
func widthsOf(lines []byte) []int {
	widths := []int{}
	for line := range bytes.Lines(lines) {
		cells := bytes.Split(line, []byte{'\t'})
		for i, cell := range cells[:len(cells)-1] {
			if i == len(widths) {
				widths = append(widths, columnMin)
			}
			widths[i] = max(widths[i], utf8.RuneCount(cell)+columnGap)
		}
	}
	return widths
}

// align pads further lines of a table to the given column widths. A wider cell shifts the rest of
// its line to the right. Pure.
func align(lines []byte, widths []int) []byte {
	var out bytes.Buffer
	for line := range bytes.Lines(lines) {
		cells := bytes.Split(line, []byte{'\t'})
		last := len(cells) - 1
		for i, cell := range cells[:last] {
			out.Write(cell)
			room := 1
			if i < len(widths) {
				room = max(room, widths[i]-utf8.RuneCount(cell))
			}
			out.WriteString(strings.Repeat(" ", room))
		}
		out.Write(cells[last])
	}
	return out.Bytes()
}

func (l Listing) badPlaceholder(err error) error {
	return warden.Hint(warden.Errorf(warden.CodeUsage, "executing --format", "%s", templateReason(err)),
		"placeholders: ."+strings.Join(l.Fields, " ."))
}

// WriteFailed wraps an error from writing the output as CodeInternal. It returns nil if err is nil.
func WriteFailed(err error) error {
	return warden.Recode(warden.CodeInternal, "writing the output", err)
}

// headerOf returns the column header for a placeholder: "MANAGER STATUS" for "ManagerStatus", and
// "CREATED" for "CreatedAt".
func headerOf(field string) string {
	var b strings.Builder
	runes := []rune(field)
	for i, r := range runes {
		if i > 0 && unicode.IsUpper(r) && !unicode.IsUpper(runes[i-1]) {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToUpper(r))
	}
	return strings.TrimSuffix(b.String(), " AT")
}
