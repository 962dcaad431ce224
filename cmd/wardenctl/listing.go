package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"iter"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

// row holds the cells of one line, keyed by placeholder. Most cells are strings; a few are
// booleans.
type row map[string]any

// listing is a list to print. fields names the placeholders that --format may use, and shown names
// the columns of the default table. The rows arrive in pieces, and an error ends them.
type listing struct {
	fields []string
	shown  []string
	key    string // the placeholder that --quiet prints; "": ID
	rows   iter.Seq2[[]row, error]
}

// rowsOf returns a sequence that yields all rows as one piece.
func rowsOf(rows []row) iter.Seq2[[]row, error] {
	return func(yield func([]row, error) bool) { yield(rows, nil) }
}

// listFlags are the flags that every list has.
type listFlags struct {
	format  string
	quiet   bool
	noTrunc bool
	ids     bool // --no-resolve: show IDs instead of names; only for lists of tasks
	local   bool
	filters []string
}

// add declares the flags on cmd; filterKeys are named in the help.
func (f *listFlags) add(cmd *cobra.Command, filterKeys ...string) {
	flags := cmd.Flags()
	flags.StringVar(&f.format, "format", "", "format the output with a Go `TEMPLATE`, such as \"table {{.ID}}\\t{{.Name}}\" or \"{{.Name}}\", or as \"json\"")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print only IDs")
	flags.BoolVar(&f.noTrunc, "no-trunc", false, "do not shorten IDs and names of images")
	flags.BoolVar(&f.local, "local", false, "read from the replica of this manager, without asking the leader")
	if len(filterKeys) > 0 {
		flags.StringArrayVarP(&f.filters, "filter", "f", nil, "show only entries that match `KEY=VALUE` (repeatable); keys: "+strings.Join(filterKeys, ", "))
		cmd.RegisterFlagCompletionFunc("filter", keys(filterKeys))
	}
}

// id shortens an ID unless --no-trunc was given.
func (f *listFlags) id(id string) string {
	if f.noTrunc {
		return id
	}
	return shortID(id)
}

// print writes the listing as the flags want it. Errors: CodeUsage for a bad --format.
func (f *listFlags) print(c *cli, l listing) error {
	if f.local {
		fmt.Fprintln(c.stderr, "wardenctl: note: read from this manager's replica, which may be behind the leader")
	}
	if f.quiet {
		l.fields = []string{cmp.Or(l.key, "ID")}
		f.format = "{{." + l.fields[0] + "}}"
	}
	return l.write(c.stdout, f.format)
}

// request builds the BrowseRequest for a kind from the flags. Errors: CodeUsage.
func (f *listFlags) request(kind api.Kind) (*api.BrowseRequest, error) {
	wanted, err := parseFilters(f.filters, api.FilterKeys(kind)...)
	if err == nil && kind == api.Kind_KIND_TASK {
		err = wanted.oneOf("desired-state", "running", "shutdown", "complete")
	}
	if err == nil && kind == api.Kind_KIND_NODE {
		err = wanted.oneOf("role", "manager", "worker")
	}
	if err == nil && kind == api.Kind_KIND_SERVICE {
		err = wanted.oneOf("mode", "replicated", "global", "replicated-job", "global-job")
	}
	r := &api.BrowseRequest{Kind: kind, Local: f.local}
	for key, values := range wanted {
		r.Filters = append(r.Filters, &api.Filter{Key: key, Values: values})
	}
	return r, err
}

// write prints the rows by a template. It prints a table if format is empty or starts with "table",
// and one JSON object per line if format is "json". An unknown placeholder is an error even if
// there are no rows. Each piece is written as it arrives. Errors: CodeUsage, and those of the rows.
func (l listing) write(w io.Writer, format string) error {
	if format == "json" {
		format = "{{json .}}"
	}
	columns, isTable := strings.CutPrefix(format, "table")
	if format == "" || isTable && strings.TrimSpace(columns) == "" {
		isTable = true
		columns = "{{." + strings.Join(l.shown, "}}\t{{.") + "}}"
	}
	tmpl, err := parseTemplate(unescape(strings.TrimSpace(columns)))
	if err != nil {
		return err
	}
	header := make(row, len(l.fields))
	for _, f := range l.fields {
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
	for rows, err := range l.rows {
		if err != nil {
			return err
		}
		for _, r := range rows {
			safe := make(row, len(r))
			for k, v := range r {
				if s, ok := v.(string); ok && format != "{{json .}}" {
					v = clean(s) // JSON output does its own escaping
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
		case widths == nil:
			widths = widthsOf(out.Bytes())
			var table bytes.Buffer // buffered, because the table is written cell by cell
			tw := tabwriter.NewWriter(&table, columnMin, 1, columnGap, ' ', 0)
			tw.Write(out.Bytes())
			tw.Flush()
			_, err = w.Write(table.Bytes())
		default:
			_, err = w.Write(align(out.Bytes(), widths))
		}
		if err != nil {
			return writeFailed(err)
		}
		out.Reset()
	}
	return nil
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

func (l listing) badPlaceholder(err error) error {
	return warden.Hint(warden.Errorf(warden.CodeUsage, "executing --format", "%s", templateReason(err)),
		"placeholders: ."+strings.Join(l.fields, " ."))
}

func writeFailed(err error) error {
	if err != nil {
		return warden.Errorf(warden.CodeInternal, "writing the output", "%w", err)
	}
	return nil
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
