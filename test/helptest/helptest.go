// Package helptest checks the help of every command of a program, so that a new command or flag
// cannot miss the rules of package helptext.
package helptest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden/internal/helptext"
)

const (
	plainMax = 10  // entries of a list without groups
	groupMax = 16  // entries of a group
	wordsMax = 160 // words in the paragraphs of --help
)

// Check walks the tree below root. run runs the program without a terminal, and returns its output.
func Check(t *testing.T, root *cobra.Command, layout helptext.Layout, run func(args ...string) string) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		words := strings.Fields(cmd.CommandPath())[1:]
		help, full := run(append(words, "--help")...), run(append([]string{"help", "--full"}, words...)...)
		checkExamples(t, cmd, help)
		checkLists(t, cmd, help)
		checkProse(t, cmd, full)
		checkWidth(t, cmd, help+full, 80)
		for _, width := range []int{40, 60, 120} {
			text := helptext.Style{Width: width, Full: true}.Help(cmd)
			checkExamples(t, cmd, text)
			checkWidth(t, cmd, text, width)
		}
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				visit(sub)
			}
		}
	}
	visit(root)
	checkNames(t, root, layout.Commands, helptext.Commands)
	checkNames(t, root, layout.Flags, helptext.Flags)
}

var (
	continuation = regexp.MustCompile(`\\\n +`)
	// loneWord matches a line of a command that has only one word, which no break can shorten.
	loneWord = regexp.MustCompile(`(?m)\\\n +('[^'\n]*'|"[^"\n]*"|[^\s\\])+( |$)`)
)

func checkWidth(t *testing.T, cmd *cobra.Command, help string, width int) {
	if width < 80 {
		help = loneWord.ReplaceAllString(help, "\\\n")
	}
	for line := range strings.SplitSeq(help, "\n") {
		if n := utf8.RuneCountInString(line); n > width {
			t.Errorf("%s: a line has %d columns, want at most %d: %s", cmd.CommandPath(), n, width, line)
		}
	}
}

func checkExamples(t *testing.T, cmd *cobra.Command, help string) {
	if cmd.HasParent() && cmd.Parent().Name() == "completion" {
		return // Cobra writes these texts, and has the examples in their paragraphs.
	}
	parts := strings.Split(continuation.ReplaceAllString(help, ""), "\n\n")
	if len(parts) < 3 || parts[2] != "Examples:\n"+cmd.Example {
		t.Errorf("%s: want the examples %q right after the usage, got:\n%s", cmd.CommandPath(), cmd.Example, help)
	}
}

func checkLists(t *testing.T, cmd *cobra.Command, help string) {
	for _, sections := range [][]helptext.Section{helptext.Commands(cmd), helptext.Flags(cmd)} {
		for i, s := range sections {
			plain := s.Title == helptext.PlainCommands || s.Title == helptext.PlainFlags
			switch n := len(s.Entries); {
			case plain && (i > 0 || n > plainMax):
				t.Errorf("%s: %d entries, such as %s, are in no group: add them to help.go", cmd.CommandPath(), n, s.Entries[0].Name)
			case n > groupMax:
				t.Errorf("%s: the group %q has %d entries, want at most %d", cmd.CommandPath(), s.Title, n, groupMax)
			case n > 0 && !strings.Contains(help, "\n"+s.Title+":\n"):
				t.Errorf("%s --help lacks the group %q", cmd.CommandPath(), s.Title)
			}
		}
	}
	lists := func(pattern string, want bool) {
		if got := regexp.MustCompile(`(?m)^  ` + pattern + `( |$)`).MatchString(help); got != want {
			t.Errorf("%s --help lists %s = %v, want %v", cmd.CommandPath(), pattern, got, want)
		}
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { lists(`(-\w,|   ) --`+f.Name, !f.Hidden && f.Name != "help") })
	for _, sub := range cmd.Commands() {
		lists(sub.Name(), sub.IsAvailableCommand())
	}
}

func checkProse(t *testing.T, cmd *cobra.Command, full string) {
	words := 0
	for _, b := range helptext.Blocks(helptext.Description(cmd)) {
		words += len(strings.Fields(b.Prose))
	}
	if words > wordsMax {
		t.Errorf(`%s --help has %d words, want at most %d: move details below a line "# Title"`, cmd.CommandPath(), words, wordsMax)
	}
	squeeze := strings.NewReplacer(" ", "", "\n", "", "\t", "", `\`, "", "#", "").Replace
	full = squeeze(full)
	for line := range strings.Lines(strings.TrimPrefix(cmd.Long, cmd.Short+".")) {
		if !strings.Contains(full, squeeze(line)) {
			t.Errorf("the full help of %s lacks %q", cmd.CommandPath(), line)
		}
	}
}

// checkNames reports the parts of a layout that name nothing.
func checkNames(t *testing.T, root *cobra.Command, table map[string]string, sections func(*cobra.Command) []helptext.Section) {
	used := map[string][]string{} // by the value, which commands may share
	for path, groups := range table {
		cmd, err := helptext.Find(root, strings.Fields(path)[1:])
		if err != nil {
			t.Fatalf("the layout of %q: %v", path, err)
		}
		for _, s := range sections(cmd) {
			for _, e := range s.Entries {
				used[groups] = append(used[groups], e.Name, strings.TrimSuffix(e.Name, "-add"))
			}
		}
	}
	for path, groups := range table {
		for line := range strings.Lines(groups) {
			_, names, _ := strings.Cut(line, ":")
			for name := range strings.FieldsSeq(names) {
				if !slices.Contains(used[groups], name) {
					t.Errorf("the layout of %q has %q, which does not exist", path, name)
				}
			}
		}
	}
}
