package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden/cmd/wardenctl/internal/cli"
)

// A command line builds only its own noun, and gets the same commands as in the whole tree.
func TestOnlyOneNounIsBuilt(t *testing.T) {
	describe := func(root *cobra.Command, args []string) (lines []string) {
		found, _, _ := root.Find(args)
		root.Flags().VisitAll(func(f *pflag.Flag) { lines = append(lines, f.Name) })
		everyCommand(found, func(cmd *cobra.Command) {
			lines = append(lines, cmd.CommandPath(), cmd.Long, cmd.UsageString())
			cmd.Flags().VisitAll(func(f *pflag.Flag) { lines = append(lines, f.Name) })
		})
		return lines
	}
	for name := range nouns {
		for _, flags := range []string{"", "-c node", "-cnode --timeout=1s", "--context zone"} {
			args := append(strings.Fields(flags), name)
			part, whole := newRoot(cli.New(nil, io.Discard, nil), args...), newRoot(cli.New(nil, io.Discard, nil))
			var built []string
			for _, cmd := range part.Commands() {
				if nouns[cmd.Name()] != nil {
					built = append(built, cmd.Name())
				}
			}
			if !slices.Equal(built, []string{name}) {
				t.Errorf("newRoot(%q) has the nouns %q, want only %s", args, built, name)
			}
			if got, want := describe(part, args), describe(whole, args); !slices.Equal(got, want) {
				t.Errorf("newRoot(%q) = %q, want %q", args, got, want)
			}
		}
	}
}
