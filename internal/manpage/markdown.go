package manpage

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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
	p.line("```text\n%s", strings.TrimSpace(description(cmd)))
	if !cmd.HasAvailableSubCommands() {
		_, arguments, _ := strings.Cut(cmd.Use, " ")
		p.line("\nUsage: %s", strings.TrimSpace(cmd.CommandPath()+" "+arguments))
	}
	if len(cmd.Aliases) > 0 {
		p.line("Aliases: %s", strings.Join(cmd.Aliases, ", "))
	}
	if cmd.Example != "" {
		p.line("\nExamples:\n%s", cmd.Example)
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			flags.AddFlag(f)
		}
	})
	if flags.HasAvailableFlags() {
		p.line("\nFlags:\n%s", strings.TrimRight(flags.FlagUsagesWrapped(120), "\n"))
	}
	p.line("```")
	var subs []*cobra.Command
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && sub.Name() != "completion" {
			subs = append(subs, sub)
		}
	}
	if len(subs) > 0 {
		p.line("")
	}
	for _, sub := range subs {
		p.line("- [%s](#%s): %s", sub.Name(), name(sub), sub.Short)
	}
	for _, sub := range subs {
		p.markdown(sub)
	}
}
