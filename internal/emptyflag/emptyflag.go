// Package emptyflag finds the flags of a command line that have an empty value, as after
// `--zone "$ZONE"` with a variable that is not set. Most flags take such a value for "not given",
// so the command would do something else than its author meant. Callers decide what to say.
package emptyflag

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Empty is a flag whose value is empty or blank.
type Empty struct {
	Flag  string // without dashes
	Field string // if only one field of a value such as "source=,target=/data" is empty, its key
}

// String names the flag or its field for a message.
func (e Empty) String() string {
	if e.Field != "" {
		return e.Field + "= of --" + e.Flag
	}
	return "--" + e.Flag
}

// Find returns each empty flag of cmd once. args is the whole command line, which cobra has already
// parsed. The flags withFields, and their forms that end in -add, take lists of KEY=VALUE.
func Find(cmd *cobra.Command, args []string, withFields ...string) (all []Empty) {
	_, args, err := cmd.Root().Find(args)
	if err != nil || cmd.DisableFlagParsing {
		return nil
	}
	add := func(e Empty, value string) {
		if strings.TrimSpace(value) == "" && !slices.Contains(all, e) {
			all = append(all, e)
		}
	}
	// A list drops an empty value, so only a second pass can see it. This pass sets no flag.
	_ = cmd.Flags().ParseAll(args, func(f *pflag.Flag, value string) error {
		if add(Empty{Flag: f.Name}, value); slices.Contains(withFields, strings.TrimSuffix(f.Name, "-add")) {
			for field := range strings.SplitSeq(value, ",") {
				if key, value, ok := strings.Cut(field, "="); ok && key != "" {
					add(Empty{f.Name, key}, value)
				}
			}
		}
		return nil
	})
	return all
}
