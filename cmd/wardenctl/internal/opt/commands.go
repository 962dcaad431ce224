// Package opt reads the command line: groups of commands, arguments, the values of flags, and
// filters. A mistake becomes a usage error that points to the help. The package calls no daemon.
package opt

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/internal/lazy"
	"warden/internal/namelist"
	"warden/internal/typedflag"
)

// Group returns a command that only has subcommands. Without arguments it prints its help. An
// unknown subcommand is a usage error.
func Group(use, short, example string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Example: example, SuggestionsMinimumDistance: 2}
	AsGroup(cmd)
	cmd.AddCommand(subs...)
	return cmd
}

func AsGroup(cmd *cobra.Command) {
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
	return Usage(cmd, "unknown command: %s", warden.Clip(strings.Join(words, " ")))
}

// Takes returns a check that a command has between least and most arguments. A negative most means
// no upper limit. The error names the expected arguments and never echoes the input, which could be
// a key.
func Takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= least && (most < 0 || len(args) <= most) {
			return nil
		}
		want := namelist.Plural(least, "argument", "arguments")
		switch {
		case most == 0:
			want = "no arguments"
		case most < 0:
			want = "at least " + want
		case most > least:
			want = fmt.Sprintf("%d to %d arguments", least, most)
		}
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "%q takes %s, got %d", cmd.CommandPath(), want, len(args)),
			fmt.Sprintf("write `%s`, see `%s --help`", cmd.UseLine(), cmd.CommandPath()))
	}
}

// Usage returns a CodeUsage error that points to the command's help.
func Usage(cmd *cobra.Command, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", format, args...), fmt.Sprintf("see `%s --help`", cmd.CommandPath()))
}

const (
	NoFiles = cobra.ShellCompDirectiveNoFileComp
	Files   = cobra.ShellCompDirectiveDefault
)

// PlainWord matches text that every shell treats as one literal word and that cannot be mistaken
// for a flag. Only such names are offered, because host names come from untrusted nodes.
var PlainWord = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

func FileNames(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return nil, Files
}

// Keys completes KEY= of a flag that takes KEY=VALUE.
func Keys(words []string) cobra.CompletionFunc {
	out := make([]cobra.Completion, len(words))
	for i, w := range words {
		out[i] = w + "="
	}
	return cobra.FixedCompletions(out, NoFiles|cobra.ShellCompDirectiveNoSpace)
}

// refusal is the error for a flag of Docker, or a value of one, that Warden cannot honour. Unlike
// the parser's errors, it does not quote the value, which may hold a password.
type refusal struct{ flag, reason, hint string }

func (r refusal) Error() string { return "--" + r.flag + " is refused: " + r.reason }

// Refuse returns the error for a flag of Docker that Warden cannot honour.
func Refuse(flag, reason, hint string) error { return refusal{flag, reason, hint} }

// FlagError turns an error of the flag parser into a usage error.
func FlagError(cmd *cobra.Command, err error) error {
	// If the command is unknown, report the command instead of its flag.
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return cmd.Args(cmd, words)
	}
	if r, ok := errors.AsType[refusal](err); ok {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "%s", r.Error()), r.hint)
	}
	text := typedflag.Plain(err).Error()
	// The value may be a whole file.
	if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		text = strings.ReplaceAll(text, strconv.Quote(bad.GetValue()), strconv.Quote(warden.Clip(bad.GetValue())))
	}
	return Usage(cmd, "%s", text)
}
