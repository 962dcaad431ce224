package helptext

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Style says how the help is laid out as plain text.
type Style struct {
	Width         int  // in columns, at least 40
	Full          bool // show the details
	WholeCommands bool // keep each example on one line
	OwnOnly       bool // leave out subcommands and global flags, which the manual shows elsewhere
}

// Help returns the help of a command.
func (s Style) Help(cmd *cobra.Command) string {
	p := &page{Style: s}
	p.text("", "", cmd.Short+".")
	p.title("Usage")
	for _, line := range Usage(cmd) {
		p.text("  ", "    ", line)
	}
	if cmd.Example != "" {
		p.title("Examples")
		for line := range strings.Lines(cmd.Example) {
			p.command("  ", line)
		}
	}
	p.markup("", strings.TrimSpace(strings.TrimPrefix(Description(cmd), cmd.Short+".")))
	if len(cmd.Aliases) > 0 {
		p.markup("", "Aliases: "+strings.Join(cmd.Aliases, ", "))
	}
	if !s.OwnOnly {
		p.sections(Commands(cmd), func(e Entry) string { return e.Name })
	}
	flags := Flags(cmd)
	p.sections(flags, flagTerm)
	if !s.OwnOnly {
		p.footer(cmd, slices.ContainsFunc(flags, func(s Section) bool { return s.Details != "" }))
	}
	return p.String()
}

// Usage returns the ways to call a command.
func Usage(cmd *cobra.Command) []string {
	cmd.InitDefaultHelpFlag()
	own, withSub := cmd.UseLine(), cmd.CommandPath()+" [command]"
	switch {
	case !cmd.HasAvailableSubCommands():
		return []string{own}
	case cmd.HasParent() && len(entries(cmd.LocalFlags())) > 0:
		return []string{own, withSub}
	}
	return []string{withSub}
}

func flagTerm(e Entry) string {
	short := "    "
	if e.Shorthand != "" {
		short = "-" + e.Shorthand + ", "
	}
	return short + strings.TrimSpace("--"+e.Name+" "+e.Value)
}

// page is a help text that is being built.
type page struct {
	Style
	strings.Builder
}

func (p *page) title(title string) { p.WriteString("\n" + title + ":\n") }

// text wraps text. The first line begins with first, and the others with rest.
func (p *page) text(first, rest, text string) {
	for _, line := range wrap(text, p.Width-columns(rest)) {
		p.WriteString(first + line + "\n")
		first = rest
	}
}

func (p *page) command(indent, command string) {
	lines := []string{strings.TrimSpace(command)}
	if !p.WholeCommands {
		lines = WrapCommand(command, p.Width-len(indent))
	}
	for _, line := range lines {
		p.WriteString(indent + line + "\n")
	}
}

func (p *page) markup(indent, text string) {
	for _, b := range Blocks(text) {
		p.WriteByte('\n')
		switch {
		case b.Prose != "":
			p.text(indent, indent, b.Prose)
		case b.Command != "":
			p.command(indent+"  ", b.Command)
		default:
			p.table(indent+"  ", b.Rows, p.termWidth(b.Rows))
		}
	}
}

// termWidth returns the width of the first column, which gets at most three eighths of the page.
func (p *page) termWidth(rows []Row) int {
	width := 6
	for _, r := range rows {
		if n := columns(r.Term); n <= p.Width*3/8 {
			width = max(width, n)
		}
	}
	return width
}

// table writes two columns. A term that is wider than its column gets a line of its own.
func (p *page) table(indent string, rows []Row, width int) {
	blank := indent + strings.Repeat(" ", width+2)
	for _, r := range rows {
		switch {
		case r.Term == "":
			p.text(indent, indent+"   ", r.Text)
		case columns(r.Term) > width:
			term := strings.TrimLeft(r.Term, " ")
			p.text(indent+strings.TrimSuffix(r.Term, term), indent+"      ", term)
			p.text(blank, blank, r.Text)
		default:
			p.text(fmt.Sprintf("%s%-*s  ", indent, width, r.Term), blank, r.Text)
		}
	}
}

// sections writes tables whose columns line up with each other.
func (p *page) sections(sections []Section, term func(Entry) string) {
	tables := make([][]Row, len(sections))
	for i, s := range sections {
		for _, e := range s.Entries {
			tables[i] = append(tables[i], Row{term(e), e.Text})
		}
	}
	width := p.termWidth(slices.Concat(tables...))
	for i, s := range sections {
		if p.Full || len(s.Entries) > 0 {
			p.title(s.Title)
			p.table("  ", tables[i], width)
		}
		if p.Full {
			p.markup("  ", s.Details)
		}
	}
}

// footer names the global flags, and the commands that show more help.
func (p *page) footer(cmd *cobra.Command, hasDetails bool) {
	program, words, _ := strings.Cut(cmd.CommandPath(), " ")
	var names []string
	for _, e := range GlobalFlags(cmd) {
		names = append(names, "--"+e.Name)
	}
	if cmd.HasParent() { // The root lists these flags as its own.
		p.title("Global flags")
		p.text("  ", "  ", strings.Join(names, " "))
	}
	var more []string
	if len(names) > 1 {
		more = append(more, fmt.Sprintf(`"%s --help" explains the global flags.`, program))
	}
	if cmd.HasAvailableSubCommands() {
		more = append(more, fmt.Sprintf(`"%s COMMAND --help" explains a command.`, cmd.CommandPath()))
	}
	if hasDetails && !p.Full {
		more = append(more, fmt.Sprintf(`"%s help --full %s" has more details.`, program, words))
	}
	if len(more) > 0 {
		p.WriteByte('\n')
	}
	for _, line := range more {
		p.text("", "", line)
	}
}
