package helptext

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Layout groups the long lists of a program. A key is the path of a command, such as "warden run".
// A value has a line "Title: name name" for each group, and gives the order. The name of a flag
// also stands for NAME-add and NAME-rm. A command skips the names that it lacks, so several
// commands can share a value.
type Layout struct{ Commands, Flags map[string]string }

// The titles of the sections for the entries that are in no group. They are also the keys of the
// annotations in which a command keeps its groups.
const (
	PlainCommands = "Commands"
	PlainFlags    = "Flags"
)

func (l Layout) attach(cmd *cobra.Command) {
	if path := cmd.CommandPath(); l.Commands[path] != "" || l.Flags[path] != "" {
		if cmd.Annotations == nil {
			cmd.Annotations = map[string]string{}
		}
		cmd.Annotations[PlainCommands], cmd.Annotations[PlainFlags] = l.Commands[path], l.Flags[path]
	}
	for _, sub := range cmd.Commands() {
		l.attach(sub)
	}
}

// Entry is a subcommand or a flag.
type Entry struct {
	Name, Text       string
	Shorthand, Value string // only of a flag; Value is a word such as FILE
}

// Section is a part of the help with a title.
type Section struct {
	Title   string
	Entries []Entry
	Details string // in the markup of Long
}

// Description returns the part of cmd.Long before the details.
func Description(cmd *cobra.Command) string {
	text, _, _ := strings.Cut(cmd.Long, "\n# ")
	return strings.TrimSpace(text)
}

// Commands returns the visible subcommands in their groups.
func Commands(cmd *cobra.Command) []Section {
	var all []Entry
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			all = append(all, Entry{Name: sub.Name(), Text: sub.Short})
		}
	}
	return group(all, cmd.Annotations[PlainCommands], PlainCommands)
}

// Flags returns the command's own flags in their groups, with the details of each group. Details
// that belong to no group follow as sections without entries.
func Flags(cmd *cobra.Command) []Section {
	cmd.InitDefaultVersionFlag()
	sections := group(entries(cmd.LocalFlags()), cmd.Annotations[PlainFlags], PlainFlags)
	for _, part := range strings.Split(cmd.Long, "\n# ")[1:] {
		title, text, _ := strings.Cut(part, "\n")
		i := slices.IndexFunc(sections, func(s Section) bool { return s.Title == title })
		if i < 0 {
			i, sections = len(sections), append(sections, Section{Title: title})
		}
		sections[i].Details += text + "\n\n"
	}
	return sections
}

// GlobalFlags returns the flags that the command inherits, and --help.
func GlobalFlags(cmd *cobra.Command) []Entry {
	return append(entries(cmd.InheritedFlags()), Entry{Name: "help", Shorthand: "h", Text: "show the help of the command"})
}

func entries(flags *pflag.FlagSet) (all []Entry) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, text := pflag.UnquoteUsage(f)
		if value != "" && f.NoOptDefVal != "" && f.NoOptDefVal != "true" {
			value += "[=" + f.NoOptDefVal + "]"
		}
		switch {
		case slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue):
		case f.Value.Type() == "string":
			text += " (default " + strconv.Quote(f.DefValue) + ")"
		default:
			text += " (default " + f.DefValue + ")"
		}
		all = append(all, Entry{Name: f.Name, Text: text, Shorthand: f.Shorthand, Value: value})
	})
	return all
}

// group moves the entries into the groups, and the rest into a last section with the title plain.
func group(rest []Entry, groups, plain string) (sections []Section) {
	for line := range strings.Lines(groups) {
		title, names, _ := strings.Cut(line, ":")
		s := Section{Title: strings.TrimSpace(title)}
		for name := range strings.FieldsSeq(names) {
			for _, suffix := range []string{"", "-add", "-rm"} {
				if i := slices.IndexFunc(rest, func(e Entry) bool { return e.Name == name+suffix }); i >= 0 {
					s.Entries = append(s.Entries, rest[i])
					rest = slices.Delete(rest, i, i+1)
				}
			}
		}
		sections = append(sections, s)
	}
	return slices.DeleteFunc(append(sections, Section{Title: plain, Entries: rest}), func(s Section) bool { return len(s.Entries) == 0 })
}
