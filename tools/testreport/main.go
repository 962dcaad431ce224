// Command testreport runs shell commands side by side, and turns the output of `go test -json`
// among them into one report that a person can read. Other output is passed on.
//
//	testreport [-skips FILE] COMMAND...
//
// While the tests run, it prints each package's result and the whole output of each failed test. At
// the end it prints the slowest tests, the skipped tests with their reasons, the counts, and a
// short excerpt of each failure, because CI may keep only the end of the output.
//
// It exits 1 if a command or a test failed, if no test ran, if a test skipped itself without an
// entry in the list of allowed skips, or if the tests left something on the machine. The tests get
// a temporary folder of their own as TMPDIR, which is kept after a failure.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
)

func main() {
	skips := flag.String("skips", os.DevNull, "the `file` that lists the tests which may skip themselves")
	flag.Parse()
	if err := run(*skips, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(skipsFile string, commands []string) error {
	if len(commands) == 0 {
		return errors.New("want at least one command that runs tests")
	}
	text, err := os.ReadFile(skipsFile)
	if err != nil {
		return err
	}
	allowed, err := parseSkips(string(text))
	if err != nil {
		return fmt.Errorf("reading %s: %w", skipsFile, err)
	}
	// The name is short because the path of a Unix socket has at most 107 bytes.
	tmp, err := os.MkdirTemp("", "wt-")
	if err == nil {
		err = os.Chmod(tmp, 0o777|os.ModeSticky) // as /tmp: some tests run as other users
	}
	if err != nil {
		return err
	}
	m := look(tmp)
	events, wait := start(commands, append(os.Environ(), "TMPDIR="+tmp))
	isGood := report(events, os.Stdout, allowed)
	// An exit status also reveals a build error or a linter's finding, which fail no test.
	if err := wait(); !isGood || err != nil {
		return errors.Join(err, fmt.Errorf("the run failed; the tests' files are kept in %s", tmp))
	}
	if left := m.awaitLeft(patience); len(left) > 0 {
		return fmt.Errorf("the tests left behind:\n  %s", strings.Join(left, "\n  "))
	}
	return os.RemoveAll(tmp)
}
