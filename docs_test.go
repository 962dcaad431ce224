package warden_test

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"warden/test/shown"
	"warden/test/testcluster"
)

// sources calls f with each Go file of the module and its text.
func sources(t *testing.T, f func(path, text string)) {
	t.Helper()
	err := filepath.WalkDir(".", func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") && path != "." || d.Name() == "testdata" || d.Name() == "bin" || path == "tools") {
			return filepath.SkipDir
		}
		if strings.HasSuffix(path, ".go") {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			f(path, string(b))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func document(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// section returns what follows the heading up to the next one of two hashes.
func section(t *testing.T, text, heading string) string {
	t.Helper()
	_, rest, ok := strings.Cut(text, "\n## "+heading+"\n")
	if !ok {
		t.Fatalf("no section %q", heading)
	}
	rest, _, _ = strings.Cut(rest, "\n## ")
	return rest
}

var (
	testName = regexp.MustCompile("`((?:Test|Fuzz)[A-Za-z0-9_]*)`")
	testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)[A-Za-z0-9_]*)\(`)
	bench    = regexp.MustCompile(`\bBenchmark[A-Z][A-Za-z0-9_]*`)
	quoted   = regexp.MustCompile("`([^`]+)`")
)

// TestInvariantsNameTheirTests checks the invariants in ARCHITECTURE.md against the table of their
// tests in docs/contributing/internals.md. The rows of both count from I1, each invariant names a
// test that is named after it, and each such test of the tree has a row. Each test and benchmark
// that any document names must exist.
func TestInvariantsNameTheirTests(t *testing.T) {
	exists := map[string]bool{}
	sources(t, func(path, text string) {
		if strings.HasSuffix(path, "_test.go") {
			for _, m := range testFunc.FindAllStringSubmatch(text, -1) {
				exists[m[1]] = true
			}
		}
	})
	own := regexp.MustCompile(`^Test(I\d+)[A-Z]`)
	invariantOf := func(test string) string {
		if m := own.FindStringSubmatch(test); m != nil {
			return m[1]
		}
		return ""
	}
	listed := map[string]bool{}
	rules := tableRows(section(t, document(t, "ARCHITECTURE.md"), "Invariants"))
	tests := tableRows(section(t, document(t, "docs/contributing/internals.md"), "Tests of the invariants"))
	if len(rules) != len(tests) {
		t.Fatalf("there are %d invariants and %d rows of tests, want one row for each", len(rules), len(tests))
	}
	for i, row := range tests {
		name := fmt.Sprintf("I%d", i+1)
		listed[name] = true
		if rules[i][0] != name || row[0] != name {
			t.Fatalf("row %d of the invariants = %q with %q, want %s with its rule and its tests", i+1, rules[i], row, name)
		}
		if !slices.ContainsFunc(testName.FindAllStringSubmatch(row[1], -1), func(m []string) bool { return invariantOf(m[1]) == name }) {
			t.Errorf("invariant %s = %q, want a test that is named after it", name, row[1])
		}
	}
	for test := range exists {
		if name := invariantOf(test); name != "" && !listed[name] {
			t.Errorf("%s is named after %s, which has no row among the invariants", test, name)
		}
	}
	for _, path := range documents(t) {
		for _, m := range testName.FindAllStringSubmatch(document(t, path), -1) {
			if !exists[m[1]] {
				t.Errorf("%s names %s, which does not exist", path, m[1])
			}
		}
		for _, name := range bench.FindAllString(document(t, path), -1) {
			if !exists[name] {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
	}
}

func documents(t *testing.T) (paths []string) {
	t.Helper()
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "test/bench/*.md"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, found...)
	}
	return paths
}

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	// a name in capitals with a section is a page, too
	page = regexp.MustCompile(`[\w./-]+\.md\b|\b[A-Z]{4,} §`)
)

// anchors returns what links can name on a page: its headings in lower case, with hyphens for
// spaces and without punctuation.
func anchors(text string) map[string]bool {
	found := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		found[strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, m[1])] = true
	}
	return found
}

// TestLinksLead wants the file, and the heading, that each link of a document names.
func TestLinksLead(t *testing.T) {
	for _, path := range documents(t) {
		for _, m := range link.FindAllStringSubmatch(document(t, path), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			to := path
			if file != "" {
				to = filepath.Join(filepath.Dir(path), file)
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s links to %s: %v", path, m[1], err)
			} else if anchor != "" && !anchors(document(t, to))[anchor] {
				t.Errorf("%s links to %s, which has no such heading", path, m[1])
			}
		}
	}
}

// TestCitedPagesExist wants each page that a comment names in the tree.
func TestCitedPagesExist(t *testing.T) {
	cited := func(path, comment string) {
		for _, name := range page.FindAllString(comment, -1) {
			// what the build makes
			if _, err := os.Stat(name); err != nil && !strings.Contains(name, "bin/") {
				t.Errorf("%s cites %q, which is no page of this tree", path, name)
			}
		}
	}
	sources(t, func(path, text string) {
		f, err := parser.ParseFile(token.NewFileSet(), path, text, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range f.Comments {
			cited(path, c.Text())
		}
	})
	for _, pattern := range []string{"Makefile", "api/*.proto", "dist/*", "demo/*", "*/*.sh", "test/*/*.sh", "test/*/*/*.sh"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range found {
			if info, err := os.Stat(path); err == nil && !info.IsDir() {
				cited(path, document(t, path))
			}
		}
	}
}

// TestNamedFilesExist wants each file and folder of the tree that a document names in quotes.
func TestNamedFilesExist(t *testing.T) {
	path := regexp.MustCompile("`([a-z]+/[A-Za-z0-9_./-]*)`")
	// The state directory has the folders "identity" and "guard" too.
	state := regexp.MustCompile(`^identity/(node\.(key|crt)|[a-z]+\.json|unlock-shares|handovers|new-manager|zone\.key)$|^guard/pin$`)
	for _, doc := range documents(t) {
		for _, m := range path.FindAllStringSubmatch(document(t, doc), -1) {
			top, _, _ := strings.Cut(m[1], "/")
			name, _, _ := strings.Cut(m[1], ".Benchmark")
			if info, err := os.Stat(top); err != nil || !info.IsDir() || top == "bin" {
				continue // a file of a host, or one that the build makes
			}
			if _, err := os.Stat(name); err != nil && !state.MatchString(name) {
				t.Errorf("%s names %s, which does not exist", doc, name)
			}
		}
	}
}

// generated has the pages that `make generate` writes.
var generated = []string{"docs/reference/calls.md", "docs/reference/commands.md"}

func TestEveryPageIsInTheIndex(t *testing.T) {
	index := document(t, "docs/README.md")
	for _, path := range documents(t) {
		name, inManual := strings.CutPrefix(path, "docs/")
		if inManual && name != "README.md" && !strings.Contains(index, "]("+name+")") {
			t.Errorf("docs/README.md has no link to %s", name)
		}
	}
}

// TestManualNamesNoGoIdentifier keeps Warden's Go names, which are no promise, out of the user
// manual. It finds tests, benchmarks, and exported names that are written with their package.
func TestManualNamesNoGoIdentifier(t *testing.T) {
	declared := map[string]bool{}
	productFiles(t, func(_ string, file *ast.File) {
		declare := func(name *ast.Ident) { declared[file.Name.Name+"."+name.Name] = true }
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.FuncDecl:
				declare(n.Name)
			case *ast.TypeSpec:
				declare(n.Name)
			case *ast.ValueSpec:
				for _, name := range n.Names {
					declare(name)
				}
			}
		}
	})
	qualified := regexp.MustCompile(`\b[a-z][a-z0-9]*\.[A-Z]\w*`)
	for _, path := range documents(t) {
		isForContributors := path == "ARCHITECTURE.md" || strings.HasPrefix(path, "docs/contributing/") || strings.HasPrefix(path, "test/")
		if isForContributors {
			continue
		}
		text := document(t, path)
		names := slices.DeleteFunc(qualified.FindAllString(text, -1), func(name string) bool {
			// most names of api are generated
			return !declared[name] && !strings.HasPrefix(name, "api.")
		})
		for _, name := range slices.Concat(names, testName.FindAllString(text, -1), bench.FindAllString(text, -1)) {
			t.Errorf("%s names the Go identifier %s", path, name)
		}
	}
}

// tableRows returns the cells of each table row in text. It leaves out the rows with an empty first
// cell and the separators below the headers.
func tableRows(text string) (all [][]string) {
	for line := range strings.Lines(text) {
		if row, ok := strings.CutPrefix(line, "| "); ok && !strings.HasPrefix(strings.TrimSpace(row), "|") {
			cells := strings.Split(row, "|")
			for i := range cells {
				cells[i] = strings.TrimSpace(cells[i])
			}
			all = append(all, cells)
		}
	}
	return all
}

// TestFiguresHaveOneSource wants each figure of README.md to be the only one that
// docs/reference/measurements.md and docs/reference/comparison.md have for that measurement.
func TestFiguresHaveOneSource(t *testing.T) {
	measured := map[string][]string{}
	for _, row := range tableRows(section(t, document(t, "docs/reference/measurements.md"), "Benchmarks")) {
		measured[row[0]] = append(measured[row[0]], row[1])
	}
	for _, row := range tableRows(section(t, document(t, "docs/reference/comparison.md"), "Warden beside SwarmKit and Docker")) {
		// Warden's value and its unit
		measured[row[0]] = append(measured[row[0]], row[2]+" "+row[1])
	}
	quotes := tableRows(section(t, document(t, "README.md"), "Figures"))
	if len(quotes) == 0 {
		t.Error("README.md has no figures")
	}
	for _, row := range quotes {
		// The comparison repeats Warden's value for each rival.
		if got := slices.Compact(measured[row[0]]); !slices.Equal(got, row[1:2]) {
			t.Errorf("the figures for %q = %q, README.md has %q", row[0], got, row[1])
		}
	}
}

// TestExamplesPinTheirImages wants a version for each public image that an example runs, because
// the newest version may need other settings, or refuse the data of a volume.
func TestExamplesPinTheirImages(t *testing.T) {
	const public = `(alpine|busybox|debian|mariadb|nginx|postgres|redis|traefik)(:latest)?`
	unpinned := regexp.MustCompile(`(?m)(image: |(service create|docker run) (.*\\\n)*.* )` + public + `($| (sh|ping|sleep|echo)\b)`)
	for _, path := range documents(t) {
		if found := unpinned.FindString(document(t, path)); found != "" && !slices.Contains(generated, path) {
			t.Errorf("%s names an image without a version: %s", path, found)
		}
	}
}

// TestDependenciesAreExplained wants a row in docs/contributing/dependencies.md for each module of
// go.mod that our own code imports, and no row for another.
func TestDependenciesAreExplained(t *testing.T) {
	imported := map[string]bool{}
	sources(t, func(path, text string) {
		if strings.HasPrefix(path, "test/bench/peers/") {
			return // a module of its own
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, text, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, spec := range f.Imports {
			imported[strings.Trim(spec.Path.Value, `"`)] = true
		}
	})
	rows := map[string]bool{}
	for line := range strings.Lines(document(t, "docs/contributing/dependencies.md")) {
		if m := quoted.FindStringSubmatch(line); m != nil && strings.HasPrefix(line, "| `") {
			rows[m[1]] = true
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^\t(\S+) v\S+`).FindAllStringSubmatch(document(t, "go.mod"), -1) {
		direct := false
		for path := range imported {
			direct = direct || path == m[1] || strings.HasPrefix(path, m[1]+"/")
		}
		if direct != rows[m[1]] {
			t.Errorf("docs/contributing/dependencies.md has a row for %s = %v, our code imports it = %v", m[1], rows[m[1]], direct)
		}
		delete(rows, m[1])
	}
	for module := range rows {
		t.Errorf("docs/contributing/dependencies.md has a row for %s, which is not in go.mod", module)
	}
}

// announcedBreak matches the sentence of the changelog that names what a release has removed or
// changed (see tools/compat).
var announcedBreak = regexp.MustCompile(`(?m)^- (Removed|Changed): .*?(\. |$)`)

// TestDocumentedCommandsExist takes every command of a transcript, and every command line that a
// document quotes, to the help of the real program: the command must be there, and each flag in its
// help.
func TestDocumentedCommandsExist(t *testing.T) {
	t.Parallel()
	help := helpOfPrograms(t)
	seen := 0
	for _, path := range documents(t) {
		if slices.Contains(generated, path) {
			continue
		}
		for _, call := range commandLines(announcedBreak.ReplaceAllString(document(t, path), "")) {
			if slices.ContainsFunc(call, func(w string) bool { return strings.Contains(w, "…") || w == "COMMAND" }) {
				continue
			}
			seen++
			checkCommandLine(t, help, path, call)
		}
	}
	if seen < 15 {
		t.Errorf("%d command lines found, want those of the transcript", seen)
	}
}

// helpOfPrograms returns a function that returns the help of a command of warden or wardenctl.
func helpOfPrograms(t *testing.T) func(call ...string) string {
	t.Helper()
	bin := testcluster.Bin(t)
	helps := map[string]string{} // of each command that was asked
	help := func(call ...string) string {
		// A flag would take "--help" as its value, and the command would then run on this machine.
		if i := slices.IndexFunc(call, func(word string) bool { return strings.HasPrefix(word, "-") }); i >= 0 {
			call = call[:i:i]
		}
		key := strings.Join(call, " ")
		if _, asked := helps[key]; !asked {
			out, _ := exec.Command(filepath.Join(bin, call[0]), append(call[1:], "--help")...).Output()
			helps[key] = string(out)
		}
		return helps[key]
	}
	if !hasSubcommands(help("wardenctl", "node")) || hasSubcommands(help("wardenctl", "node", "ls")) {
		t.Fatal("hasSubcommands does not understand the help")
	}
	return help
}

var prompt = regexp.MustCompile(`^\w*[#$] `)

var program = regexp.MustCompile(`(?:^|[|&;!] *|\bdo )(wardenctl|warden) ([^|&;]*)`)

// commandLines returns the calls of our programs in a document's blocks of code, with or without
// a prompt, and in its quotes.
func commandLines(text string) (calls [][]string) {
	add := func(line string) {
		for _, m := range program.FindAllStringSubmatch(line, -1) {
			calls = append(calls, append([]string{m[1]}, strings.Fields(m[2])...))
		}
	}
	inBlock := false
	for line := range strings.Lines(text) {
		switch {
		case strings.HasPrefix(line, "```"):
			inBlock = !inBlock
		case inBlock:
			// without a comment
			command, _, _ := strings.Cut(prompt.ReplaceAllString(line, ""), " # ")
			add(command)
		default:
			for _, m := range quoted.FindAllStringSubmatch(line, -1) {
				add(m[1])
			}
		}
	}
	return calls
}

var word = regexp.MustCompile(`^[a-z][a-z-]*$`)

// hasSubcommands reports whether the usage in a help text asks for a further command.
func hasSubcommands(help string) bool { return strings.Contains(help, " [command]\n") }

// checkCommandLine asks the program for the help of the longest command that the words name.
func checkCommandLine(t *testing.T, helpOf func(...string) string, path string, call []string) {
	t.Helper()
	var words, flags []string
	for _, w := range call[1:] {
		if w == "host" || w == "pg_restore" { // What follows is a task's command.
			break
		}
		if strings.HasPrefix(w, "--") {
			name, _, _ := strings.Cut(w, "=")
			flags = append(flags, name)
		} else if word.MatchString(w) {
			words = append(words, w)
		}
	}
	for n := len(words); n >= 0; n-- {
		command := append([]string{call[0]}, words[:n]...)
		help, full := helpOf(command...), strings.Join(command, " ")
		if !regexp.MustCompile(`(?m)^  ` + regexp.QuoteMeta(full) + `( |$)`).MatchString(help) {
			continue
		}
		if n < len(words) && hasSubcommands(help) {
			t.Errorf("%s: %q: %s has no such command", path, strings.Join(call, " "), full)
		}
		for _, f := range flags {
			if !regexp.MustCompile(regexp.QuoteMeta(f) + `[ \n]`).MatchString(help) {
				t.Errorf("%s: %q: %s has no flag %s", path, strings.Join(call, " "), full, f)
			}
		}
		return
	}
	t.Errorf("%s: %q: %s shows no help", path, strings.Join(call, " "), call[0])
}

// step is one command of the transcript and what it prints, as shown.
type step struct {
	command string
	shown   []string
}

// transcript returns the steps of a document's first block of code.
func transcript(t *testing.T, path string) (steps []step) {
	t.Helper()
	_, block, _ := strings.Cut(document(t, path), "\n```\n")
	block, _, ok := strings.Cut(block, "```")
	if !ok {
		t.Fatalf("%s has no transcript", path)
	}
	for line := range strings.Lines(block) {
		line = strings.TrimSpace(line)
		if command, ok := strings.CutPrefix(line, "# "); ok {
			steps = append(steps, step{command: command})
		} else if line != "" && len(steps) > 0 {
			last := &steps[len(steps)-1]
			last.shown = append(last.shown, line)
		}
	}
	return steps
}

var (
	shellBlock = regexp.MustCompile("(?s)\n```sh\n(.*?)```")
	prints     = regexp.MustCompile("`([^`]+)` prints `([^`]+)`")
)

// firstScreen returns the steps of the example in README.md. Its section has two blocks of
// commands, which install and run Warden. A sentence of the form "`COMMAND` prints `TEXT`" gives
// the first line of the output of the step that begins with COMMAND.
func firstScreen(t *testing.T) (steps []step) {
	t.Helper()
	readme := document(t, "README.md")
	if top, _, _ := strings.Cut(readme, "\n## "); !strings.Contains(top, "\nmake demo ") || !strings.Contains(top, "\nmake test ") {
		t.Errorf("README.md begins with %q, want `make demo` and `make test` there", top)
	}
	screen := section(t, readme, "Try it")
	blocks := shellBlock.FindAllStringSubmatch(screen, -1)
	if len(blocks) != 2 || blocks[0][1] != "make build install\n" {
		t.Fatalf("the example in README.md has the blocks %q, want those that install and run", blocks)
	}
	for line := range strings.Lines(blocks[1][1]) {
		if strings.HasPrefix(line, "#") {
			t.Fatalf("README.md has %q, which a shell takes for a comment", line)
		}
		steps = append(steps, step{command: strings.TrimSpace(line)})
	}
	outputs := prints.FindAllStringSubmatch(screen, -1)
	if len(outputs) < 2 {
		t.Fatalf("README.md gives the outputs %q, want those of the logs and of curl", outputs)
	}
	for _, m := range outputs {
		i := slices.IndexFunc(steps, func(s step) bool { return strings.HasPrefix(s.command, m[1]) })
		if i < 0 {
			t.Fatalf("README.md gives the output of %q, which its example does not run", m[1])
		}
		steps[i].shown = append(steps[i].shown, m[2], "…")
	}
	return steps
}

// pause is the moment that a transcript gives daemons to start; the tests ask them.
var pause = regexp.MustCompile(`([;&]) sleep \d+$`)

// network returns the first three numbers of loopback addresses that no other test has.
func network() string {
	return fmt.Sprintf("127.%d.%d.", 1+os.Getpid()/250%250, 1+os.Getpid()%250)
}

// TestFirstScreen does what README.md tells newcomers to do first. Variables keep it off this
// machine's own daemon. The host has no address but 127.0.0.1, like a new virtual machine without a
// network.
func TestFirstScreen(t *testing.T) {
	testcluster.Root(t)
	testcluster.Long(t)
	testcluster.Need(t, "ip", "python3", "curl")
	t.Parallel()
	dir, err := os.MkdirTemp("", "warden-readme-")
	if err != nil {
		t.Fatal(err)
	}
	sh := newShell(t, dir)
	t.Cleanup(func() {
		testcluster.ShowLogs(t, dir+"/*.log")
		sh.run(t, "wardenctl swarm leave --force; kill $(jobs -p); wait")
		sh.end()
		os.RemoveAll(dir)
	})
	sh.run(t, fmt.Sprintf("export WARDEN_STATE_DIR=%[1]s/state WARDEN_SOCKET=%[1]s/sock WARDEN_HOST=unix://%[1]s/sock WARDEN_EXECUTOR=process WARDEN_HOSTNAME=vm", dir))
	sh.run(t, "export PATH="+testcluster.Bin(t)+":$PATH") // instead of the installation
	for _, s := range firstScreen(t) {
		s.command = pause.ReplaceAllLiteralString(s.command, "& until wardenctl status | grep -q ^State; do sleep 0.1; done >/dev/null 2>&1")
		sh.step(t, s)
	}
	testcluster.NoFailedTask(t, sh.run(t, "wardenctl service ps --no-trunc db web"))
}

// TestTour does what docs/start/tour.md says.
func TestTour(t *testing.T) {
	testcluster.Root(t)
	testcluster.Long(t)
	testcluster.Need(t, "ip")
	t.Parallel()
	dir, err := os.MkdirTemp("", "warden-tour-")
	if err != nil {
		t.Fatal(err)
	}
	sh := newShell(t, dir)
	t.Cleanup(func() {
		testcluster.ShowLogs(t, dir+"/*.log")
		for n := 1; n <= 3; n++ {
			sh.run(t, fmt.Sprintf("wardenctl --host unix://%s/n%d.sock swarm leave --force", dir, n))
		}
		sh.run(t, "kill $(jobs -p); wait")
		sh.end()
		os.RemoveAll(dir)
	})
	unlockKey := ""
	for i, s := range transcript(t, "docs/start/tour.md") {
		s.command = strings.NewReplacer("/tmp/wd", dir, "127.66.7.", network()).Replace(s.command)
		switch {
		case i == 0: // builds; the test has its own programs
			s.command = "export PATH=" + testcluster.Bin(t) + ":$PATH"
		case s.command == "wardenctl swarm unlock":
			s.command += " <<< " + unlockKey
			s.shown = s.shown[1:] // the prompt
		}
		s.command = pause.ReplaceAllString(s.command, fmt.Sprintf("$1 for n in 1 2 3; do until wardenctl --host unix://%s/n$$n.sock status | grep -q ^State; do sleep 0.1; done; done >/dev/null 2>&1", dir))
		if m := regexp.MustCompile(`WDNKEY-1-\S+`).FindString(sh.step(t, s)); m != "" {
			unlockKey = m
		}
	}
}

// step runs a command of a transcript, wants the output that is shown there, and returns
// all that it printed. Lists of tasks and logs may take a while to show it.
func (sh *shell) step(t *testing.T, s step) (out string) {
	t.Helper()
	testcluster.Await(t, 40*time.Second, func() error {
		out = sh.run(t, s.command)
		want := strings.Join(s.shown, "\n")
		if _, same := shown.Match(want, out); same {
			return nil
		}
		err := fmt.Errorf("%s =\n%s\nwant\n%s", s.command, out, want)
		if !strings.Contains(s.command, " logs ") && !strings.Contains(s.command, " ps ") {
			t.Fatal(err)
		}
		return err
	})
	return out
}

// shell is one bash that runs command after command.
type shell struct {
	in  io.WriteCloser
	out *bufio.Reader
	cmd *exec.Cmd
}

// newShell starts a shell on a host of its own as far as the network goes: services change it.
func newShell(t *testing.T, dir string) *shell {
	t.Helper()
	cmd := exec.Command("bash", "-c", "ip link set lo up; exec bash")
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: syscall.CLONE_NEWNET}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return &shell{in: in, out: bufio.NewReader(out), cmd: cmd}
}

const shellMark = "end of the command"

// run returns what the command prints. One that hangs is ended with all that the shell started.
func (s *shell) run(t *testing.T, command string) string {
	t.Helper()
	stuck := time.AfterFunc(2*time.Minute, func() { _ = syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL) })
	defer stuck.Stop()
	fmt.Fprintf(s.in, "%s\necho; echo '%s'\n", command, shellMark)
	var b strings.Builder
	for {
		line, err := s.out.ReadString('\n')
		if strings.TrimSpace(line) == shellMark {
			return b.String()
		}
		if err != nil {
			t.Errorf("%s = %q, %v", command, b.String(), err)
			return b.String()
		}
		b.WriteString(line)
	}
}

func (s *shell) end() {
	s.in.Close()
	_ = s.cmd.Wait()
}
