package dockerclients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// step is one command of a script in testdata/docker. Both clusters run the script at once, each in
// its own copy of testdata. A script has these lines:
//
//	$ COMMAND     succeeds on both clusters, with the same output
//	! COMMAND     fails on both clusters, with the same exit code and output
//	until COMMAND is repeated until it succeeds; its output is not compared
//	start COMMAND runs beside the following steps, until the script ends
//	needs COMMAND ends the script unless the command succeeds
//	export A=B    sets a variable for the following steps
//	# TEXT        is a comment
//
// These lines may follow $ and !, and have a regular expression:
//
//	= PATTERN     both outputs have a match
//	~ PATTERN     both outputs have a match, and the rest is worded differently
//	- PATTERN     only Swarm prints the lines that match
//	+ PATTERN     only Warden prints the lines that match
//
// A comment with the reason must stand before a group of - and +. The test fails if a listed
// difference does not occur.
type step struct {
	where, verb, command  string
	both                  []*regexp.Regexp
	isReworded            bool
	onlySwarm, onlyWarden []*regexp.Regexp
}

func parseScript(t *testing.T, path string) (steps []*step) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	previous := ""
	for i, line := range strings.Split(string(text), "\n") {
		where := fmt.Sprintf("%s:%d", path, i+1)
		verb, rest, _ := strings.Cut(line, " ")
		switch verb {
		case "", "#":
		case "$", "!", "until", "start", "needs", "export":
			steps = append(steps, &step{where: where, verb: verb, command: rest})
		case "=", "~":
			s := steps[len(steps)-1]
			s.both, s.isReworded = append(s.both, regexp.MustCompile("(?m)"+rest)), s.isReworded || verb == "~"
		case "-", "+":
			if !slices.Contains([]string{"#", "-", "+"}, previous) {
				t.Fatalf("%s: a difference needs a comment with its reason", where)
			}
			if s := steps[len(steps)-1]; verb == "-" {
				s.onlySwarm = append(s.onlySwarm, regexp.MustCompile(rest))
			} else {
				s.onlyWarden = append(s.onlyWarden, regexp.MustCompile(rest))
			}
		default:
			t.Fatalf("%s: unknown verb %q", where, verb)
		}
		previous = verb
	}
	return steps
}

func testScripts(t *testing.T, swarm, warden *cluster) {
	paths, err := filepath.Glob("testdata/docker/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("the scripts = %v, %v", paths, err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			steps := parseScript(t, path)
			var want, got []result
			t.Run("play", func(t *testing.T) {
				t.Run("Swarm", func(t *testing.T) { t.Parallel(); play(t, swarm, steps, &want) })
				t.Run("Warden", func(t *testing.T) { t.Parallel(); play(t, warden, steps, &got) })
			})
			for i := range min(len(want), len(got)) {
				steps[i].compare(t, want[i], got[i])
			}
		})
	}
}

// play runs the steps on a cluster, and appends one result for each. It stops if a wait fails.
func play(t *testing.T, c *cluster, steps []*step, results *[]result) {
	defer c.clear(t)
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	var env []string
	for _, s := range steps {
		var r result
		switch s.verb {
		case "export":
			env = append(env, s.command)
		case "needs":
			if c.run(dir, s.command, env...).code != 0 {
				return
			}
		case "start":
			ctx, cancel := context.WithCancel(context.Background())
			cmd := c.command(ctx, dir, s.command, env...)
			defer func() { cancel(); _ = cmd.Wait() }()
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
		case "until":
			testcluster.Await(t, patience, func() error {
				if r := c.run(dir, s.command, env...); r.code != 0 {
					return fmt.Errorf("%s: %s = %v", s.where, s.command, r)
				}
				return nil
			})
		default:
			r = c.run(dir, s.command, env...)
		}
		*results = append(*results, r)
	}
}

// compare fails the test unless the results differ in exactly the ways that the step lists.
func (s *step) compare(t *testing.T, swarm, warden result) {
	t.Helper()
	if s.verb != "$" && s.verb != "!" {
		return
	}
	want, got := normalize(swarm), normalize(warden)
	var faults []string
	if swarm.code != warden.code || (swarm.code == 0) != (s.verb == "$") {
		faults = append(faults, fmt.Sprintf("the exit code is %d on Swarm and %d on Warden", swarm.code, warden.code))
	}
	for _, pattern := range s.both {
		if !pattern.MatchString(strings.Join(want, "\n")) || !pattern.MatchString(strings.Join(got, "\n")) {
			faults = append(faults, fmt.Sprintf("an output has no match of %q", pattern))
		}
	}
	without := func(lines, others []string, patterns []*regexp.Regexp) []string {
		lines = slices.Clone(lines)
		for _, pattern := range patterns {
			before := len(lines)
			lines = slices.DeleteFunc(lines, func(l string) bool { return pattern.MatchString(l) && !slices.Contains(others, l) })
			if len(lines) == before {
				faults = append(faults, fmt.Sprintf("no line differs that matches %q", pattern))
			}
		}
		return lines
	}
	restOfWant, restOfGot := without(want, got, s.onlySwarm), without(got, want, s.onlyWarden)
	if !s.isReworded && !slices.Equal(restOfWant, restOfGot) {
		faults = append(faults, "the outputs differ:\n"+difference(restOfWant, restOfGot))
	} else if len(faults) > 0 || *verbose {
		t.Logf("%s: %s\nSwarm:\n\t%s\nWarden:\n\t%s", s.where, s.command, strings.Join(want, "\n\t"), strings.Join(got, "\n\t"))
	}
	if len(faults) > 0 {
		t.Errorf("%s: %s\n%s", s.where, s.command, strings.Join(faults, "\n"))
	}
}

// difference lists the lines that only one side has, or both sides whole if only the order differs.
func difference(swarm, warden []string) string {
	var lines []string
	for _, l := range swarm {
		if !slices.Contains(warden, l) {
			lines = append(lines, "- "+l)
		}
	}
	for _, l := range warden {
		if !slices.Contains(swarm, l) {
			lines = append(lines, "+ "+l)
		}
	}
	if lines == nil {
		lines = slices.Concat([]string{"Swarm:"}, swarm, []string{"Warden:"}, warden)
	}
	return strings.Join(lines, "\n")
}
