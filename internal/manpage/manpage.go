// Package manpage generates manual pages from the commands of a program, so that each help text is
// written once.
//
// A page contains the full help, arranged in the sections of man-pages(7). Pages have no
// date, so the same program always produces the same bytes. Hidden commands and flags are omitted.
package manpage

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/internal/helptext"
)

// Command returns the hidden subcommand "man", to be added to a program's root command. version is
// the program's version.
func Command(program, version string) *cobra.Command {
	var dir string
	var markdown bool
	cmd := &cobra.Command{
		Use:   "man [COMMAND... | --dir DIR]",
		Short: "Print the manual page of a command",
		Long: `Print the manual page of a command, as man(1) reads it. With --dir, write the pages of all commands to a directory,
each as PROGRAM-COMMAND.1.`,
		Example: fmt.Sprintf("  %s man | man -l -\n  %s man --dir /usr/local/share/man/man1", program, program),
		Hidden:  true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dir != "" && len(args) > 0 {
				return warden.Errorf(warden.CodeUsage, "", "--dir writes all pages: name no command")
			}
			if dir != "" {
				return writeAll(dir, cmd.Root(), version)
			}
			found, err := helptext.Find(cmd.Root(), args)
			if err != nil {
				return err
			}
			text := Page(found, version)
			if markdown {
				text = Markdown(found)
			}
			_, err = cmd.OutOrStdout().Write([]byte(text))
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "write all pages to `DIR`")
	cmd.Flags().BoolVar(&markdown, "markdown", false, "print the help of the command and of all commands below it as Markdown")
	cmd.MarkFlagsMutuallyExclusive("dir", "markdown")
	return cmd
}

// writeAll writes the page of cmd and those of all commands below it.
func writeAll(dir string, cmd *cobra.Command, version string) error {
	path := filepath.Join(dir, name(cmd)+".1")
	if err := os.WriteFile(path, []byte(Page(cmd, version)), 0o644); err != nil {
		return warden.Errorf(warden.CodeInvalid, "writing the manual pages", "%w", err)
	}
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := writeAll(dir, sub, version); err != nil {
			return err
		}
	}
	return nil
}

// name returns the name of a command's page, such as wardenctl-service-create.
func name(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// Page returns the manual page of a command in the man macros of roff. Pure.
func Page(cmd *cobra.Command, version string) string {
	var p page
	p.line(`.TH "%s" "1" "" "%s" "%s Manual"`, strings.ToUpper(text(name(cmd))), text(cmd.Root().Name()+" "+version), "Warden")
	p.line(".nh\n.ad l") // A hyphen at the end of a line would look like a part of a flag.
	p.section("NAME")
	p.line(`%s \- %s`, text(name(cmd)), text(strings.ToLower(cmd.Short[:min(1, len(cmd.Short))])+cmd.Short[min(1, len(cmd.Short)):]))
	p.section("SYNOPSIS")
	for _, line := range helptext.Usage(cmd) {
		p.line("\\fB%s\\fR%s\n.br", text(cmd.CommandPath()), text(strings.TrimPrefix(line, cmd.CommandPath())))
	}
	if cmd.Example != "" {
		p.section("EXAMPLES")
		p.shell(cmd.Example)
	}
	p.section("DESCRIPTION")
	p.markup(cmp.Or(helptext.Description(cmd), cmd.Short+"."))
	p.groups("COMMANDS", helptext.Commands(cmd), func(e helptext.Entry) string { return `\fB` + text(name(cmd)+"-"+e.Name) + `\fR(1)` })
	p.groups("OPTIONS", helptext.Flags(cmd), option)
	p.groups("GLOBAL OPTIONS", []helptext.Section{{Title: helptext.PlainFlags, Entries: helptext.GlobalFlags(cmd)}}, option)
	if cmd.HasParent() {
		p.section("SEE ALSO")
		p.line(`\fB%s\fR(1)`, text(name(cmd.Parent())))
	}
	return p.String()
}

// page is a manual page that is being built.
type page struct{ strings.Builder }

func (p *page) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func (p *page) section(title string) { p.line(".SH %s", title) }

// markup writes a text in the markup of package helptext.
func (p *page) markup(s string) {
	for _, b := range helptext.Blocks(s) {
		switch {
		case b.Prose != "":
			p.line(".PP\n%s", text(b.Prose))
		case b.Command != "":
			p.shell(b.Command)
		}
		for _, r := range b.Rows {
			if r.Term == "" {
				p.line(".IP\n%s", text(r.Text))
			} else {
				p.line(".TP\n%s\n%s", text(r.Term), text(r.Text))
			}
		}
	}
}

// shell writes commands so that they fit between the margins of a page of 80 columns.
func (p *page) shell(commands string) {
	p.line(".PP\n.RS 4\n.nf")
	for command := range strings.Lines(commands) {
		for _, l := range helptext.WrapCommand(command, 66) {
			p.line("%s", text(l))
		}
	}
	p.line(".fi\n.RE")
}

// groups writes a section with a subsection for each group. head returns an entry's name in roff.
func (p *page) groups(title string, groups []helptext.Section, head func(helptext.Entry) string) {
	if len(groups) > 0 {
		p.section(title)
	}
	for _, g := range groups {
		if g.Title != helptext.PlainCommands && g.Title != helptext.PlainFlags {
			p.line(".SS %s", text(g.Title))
		}
		for _, e := range g.Entries {
			p.line(".TP\n%s\n%s", head(e), text(e.Text))
		}
		p.markup(g.Details)
	}
}

func option(e helptext.Entry) string {
	head := `\fB` + text("--"+e.Name) + `\fR`
	if e.Shorthand != "" {
		head = `\fB` + text("-"+e.Shorthand) + `\fR, ` + head
	}
	if e.Value != "" {
		head += ` \fI` + text(e.Value) + `\fR`
	}
	return head
}

// text escapes a line so that roff prints it literally, and can break between the parts of a value.
// Pure.
func text(line string) string {
	line = strings.NewReplacer(`\`, `\e`, "-", `\-`, "][", `]\:[`, "|", `|\:`, "…", `\[u2026]`, "\t", "    ").Replace(line)
	if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
		line = `\&` + line
	}
	return line
}
