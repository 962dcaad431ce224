package manpage_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warden/internal/helptext"
	"warden/internal/manpage"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// program has what makes a page hard to write: lines that look like requests of roff, backslashes,
// hidden parts.
func program() *cobra.Command {
	none := func(*cobra.Command, []string) {}
	root := &cobra.Command{Use: "prog", Short: "Do things", Run: none}
	sub := &cobra.Command{Use: "run [flags] FILE", Short: "Run a file", Long: "Run a file.\n\n.hidden files too.\n\n'quoted' \\n stays.\n\n\tprog run x\n# Output\nLogs grow.…",
		Example: "  prog run a\\b", Run: none}
	sub.Flags().StringP("log", "l", "-", "where `FILE` goes")
	sub.Flags().Bool("secret-option", false, "x")
	sub.Flags().MarkHidden("secret-option")
	root.PersistentFlags().Duration("timeout", 0, "give up after this time")
	root.AddCommand(sub, &cobra.Command{Use: "gone", Short: "Hidden", Hidden: true, Run: none}, manpage.Command("prog", "1.2"))
	helptext.Install(root, helptext.Layout{Flags: map[string]string{"prog run": "Output: log"}}, nil)
	return root
}

// `man` writes an escaped roff page for each visible command, into a folder or to its output.
func TestPages(t *testing.T) {
	dir := t.TempDir()
	root := program()
	root.SetArgs([]string{"man", "--dir", dir})
	if err := root.Execute(); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(dir + "/*")
	if err != nil {
		t.Fatal(err)
	}
	if names := strings.ReplaceAll(strings.Join(files, " "), dir+"/", ""); !strings.HasPrefix(names, "prog-") || !strings.Contains(names, "prog-run.1 prog.1") || strings.Contains(names, "gone") || strings.Contains(names, "man") {
		t.Errorf("man --dir wrote %s, want the pages of prog, prog run and nothing hidden", names)
	}
	page, err := os.ReadFile(dir + "/prog-run.1")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`.TH "PROG\-RUN" "1" "" "prog 1.2" "Warden Manual"`, `prog\-run \- run a file`, `\fBprog run\fR [flags] FILE`, "\n\\&.hidden files too.\n", "\n\\&'quoted' \\en stays.\n",
		".nf\nprog run x\n.fi", "\\fB\\-l\\fR, \\fB\\-\\-log\\fR \\fIFILE\\fR\nwhere FILE goes (default \"\\-\")\n.PP\nLogs grow.",
		".SS Output\n.TP", ".SH GLOBAL OPTIONS\n.TP\n\\fB\\-\\-timeout\\fR", `prog run a\eb`, `\fBprog\fR(1)`,
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
	if strings.Contains(string(page), "secret") {
		t.Error("the page has a hidden flag")
	}

	var out bytes.Buffer
	root = program()
	root.SetOut(&out)
	root.SetArgs([]string{"man", "run"})
	if err := root.Execute(); err != nil || out.String() != string(page) {
		t.Errorf("man run = %v and %d bytes, want the page that --dir wrote, %d bytes", err, out.Len(), len(page))
	}
	for _, args := range [][]string{{"man", "run", "bogus"}, {"man", "--dir", dir, "run"}} {
		root := program()
		root.SilenceErrors, root.SilenceUsage = true, true
		root.SetArgs(args)
		if err := root.Execute(); err == nil {
			t.Errorf("%q did not fail", args)
		}
	}
}

// The formatter that readers use has nothing to say against the pages.
func TestPagesAreValidRoff(t *testing.T) {
	testcluster.Need(t, "groff")
	sub, _, _ := program().Find([]string{"run"})
	cmd := exec.Command("groff", "-man", "-ww", "-Tutf8")
	cmd.Stdin = strings.NewReader(manpage.Page(sub, "1.2"))
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil || errs.Len() > 0 || !bytes.Contains(out, []byte("prog run x")) {
		t.Errorf("groff = %v %s\n%s", err, errs.String(), out)
	}
}

func TestMarkdown(t *testing.T) {
	got := manpage.Markdown(program())
	for text, want := range map[string]int{
		"- [run](#prog-run): Run a file\n": 1, "\n### prog run\n": 1,
		"Logs grow.": 1, "Usage:\n  prog run [flags] FILE\n": 1, "  prog run a\\b\n": 1,
		"-l, --log FILE": 1, "--timeout": 1, "secret-option": 0, "gone": 0, "--help": 0,
	} {
		if n := strings.Count(got, text); n != want {
			t.Errorf("Markdown has %q %d times, want %d:\n%s", text, n, want, got)
		}
	}
}
