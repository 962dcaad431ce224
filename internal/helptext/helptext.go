// Package helptext lays out the help of a tree of commands: examples first, commands and flags in
// groups, and no line wider than the terminal. Package manpage builds the manual from the same
// parts, and package helptest holds a program to the rules.
//
// The field Long of a command has a little markup:
//
//   - A line that begins with a space is a row of a table. Two spaces separate its columns, and a
//     line that is indented further continues the row.
//   - A line that begins with a tab is a command for the shell.
//   - A line "# Title" begins details. "--help" leaves them out. "help --full" and the manual show
//     them, below the group of flags with that title if there is one.
package helptext

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"warden"
)

// The widths of the help, in columns.
const (
	widthMin     = 40
	widthDefault = 80  // without a terminal
	widthMax     = 120 // longer lines are hard to read
)

// Install gives root its help and the command "help". screen is the stream whose width counts.
// Call it on the complete tree.
func Install(root *cobra.Command, layout Layout, screen io.Writer) {
	layout.attach(root)
	show := func(cmd *cobra.Command, full bool) {
		// The shells of Windows do not continue a line after a backslash.
		style := Style{Width: widthOf(screen), Full: full, WholeCommands: runtime.GOOS == "windows"}
		fmt.Fprint(cmd.OutOrStdout(), style.Help(cmd))
	}
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { show(cmd, false) })
	var full bool
	help := &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show the help of a command",
		Example: fmt.Sprintf("  %s help backup\n  %[1]s help --full backup verify", root.Name()),
		RunE: func(_ *cobra.Command, args []string) error {
			found, err := Find(root, args)
			if err == nil {
				show(found, full)
			}
			return err
		},
		ValidArgsFunction: func(_ *cobra.Command, args []string, begun string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
			if found, err := Find(root, args); err == nil {
				for _, sub := range found.Commands() {
					if sub.IsAvailableCommand() && strings.HasPrefix(sub.Name(), begun) {
						names = append(names, sub.Name())
					}
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
	}
	help.Flags().BoolVar(&full, "full", false, "also show the details, as the manual does")
	root.SetHelpCommand(help)
}

// Find returns the command that the words name. Errors: CodeUsage.
func Find(root *cobra.Command, words []string) (*cobra.Command, error) {
	found, rest, err := root.Find(words)
	if err != nil || len(rest) > 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "unknown command: %s", warden.Clip(strings.Join(words, " "))),
			fmt.Sprintf("see `%s --help`", root.Name()))
	}
	return found, nil
}

func widthOf(screen io.Writer) int {
	if file, ok := screen.(*os.File); ok {
		if width, _, err := term.GetSize(int(file.Fd())); err == nil && width > 0 {
			return min(max(width, widthMin), widthMax)
		}
	}
	return widthDefault
}
