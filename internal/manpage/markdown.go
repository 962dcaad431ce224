package manpage

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden/internal/helptext"
)

// Markdown returns the help of a command, and of all commands below it, as sections of the manual.
// A flag that several commands inherit stands once, at the command that declares it. Pure.
func Markdown(cmd *cobra.Command) string {
	var p page
	p.markdown(cmd)
	return p.String()
}

func (p *page) markdown(cmd *cobra.Command) {
	depth := min(2, strings.Count(cmd.CommandPath(), " "))
	p.line("\n%s %s\n", strings.Repeat("#", 2+depth), cmd.CommandPath())
	// The help is plain text, so it stands in blocks of code, where no character is markup.
	p.line("```text\n%s```", helptext.Style{Width: 110, Full: true, WholeCommands: true, OwnOnly: true}.Help(cmd))
	for _, group := range helptext.Commands(cmd) {
		p.line("\n%s:\n", group.Title)
		for _, e := range slices.DeleteFunc(group.Entries, func(e helptext.Entry) bool { return e.Name == "completion" }) {
			p.line("- [%s](#%s-%[1]s): %[3]s", e.Name, name(cmd), e.Text)
		}
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && sub.Name() != "completion" {
			p.markdown(sub)
		}
	}
}
