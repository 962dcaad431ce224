package main

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"warden"
)

func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show the help of a command",
		Example: "  wardenctl help service create",
		RunE: func(cmd *cobra.Command, args []string) error {
			found, rest, err := cmd.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return unknownCommand(cmd, args...)
			}
			found.InitDefaultHelpFlag()
			return found.Help()
		},
	}
}

// group returns a command that only has subcommands. Without arguments it prints its help. An
// unknown subcommand is a usage error.
func group(use, short, example string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Example: example, SuggestionsMinimumDistance: 2}
	asGroup(cmd)
	cmd.AddCommand(subs...)
	return cmd
}

func asGroup(cmd *cobra.Command) {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		_, groups, _ := strings.Cut(cmd.CommandPath(), " ")
		err := unknownCommand(cmd, append(strings.Fields(groups), args[0])...)
		if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
			err = warden.Hint(err, fmt.Sprintf("did you mean %q?", near[0]))
		}
		return err
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
}

// unknownCommand returns the usage error for an unknown command.
func unknownCommand(cmd *cobra.Command, words ...string) error {
	return usage(cmd, "unknown command: %s", warden.Clip(strings.Join(words, " ")))
}

// takes returns a check that a command has between least and most arguments. A negative most means
// no upper limit. The error names the expected arguments and never echoes the input, which could be
// a key.
func takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= least && (most < 0 || len(args) <= most) {
			return nil
		}
		want := fmt.Sprintf("%d arguments", least)
		switch {
		case most == 0:
			want = "no arguments"
		case most < 0 && least == 1:
			want = "at least 1 argument"
		case most < 0:
			want = fmt.Sprintf("at least %d arguments", least)
		case most > least:
			want = fmt.Sprintf("%d to %d arguments", least, most)
		case least == 1:
			want = "1 argument"
		}
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "%q takes %s, got %d", cmd.CommandPath(), want, len(args)),
			fmt.Sprintf("write `%s`, see `%s --help`", cmd.UseLine(), cmd.CommandPath()))
	}
}

// usage returns a CodeUsage error that points to the command's help.
func usage(cmd *cobra.Command, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", format, args...), fmt.Sprintf("see `%s --help`", cmd.CommandPath()))
}

// helpWidth is how many columns the paragraphs of a help text fill.
const helpWidth = 100

// wrapLong breaks the long help of all commands into lines of helpWidth. A paragraph with indented
// lines is a table, and stays as it is.
func wrapLong(cmd *cobra.Command) {
	paragraphs := strings.Split(cmd.Long, "\n\n")
	for i, p := range paragraphs {
		if !strings.Contains(p, "\n  ") {
			paragraphs[i] = wrap(p, helpWidth)
		}
	}
	cmd.Long = strings.Join(paragraphs, "\n\n")
	for _, sub := range cmd.Commands() {
		wrapLong(sub)
	}
}

// wrap wraps text at width columns. It does not break longer words. Pure.
func wrap(text string, width int) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(text) {
		n := utf8.RuneCountInString(word)
		switch {
		case column == 0:
		case column+1+n > width:
			b.WriteByte('\n')
			column = 0
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += n
	}
	return b.String()
}
