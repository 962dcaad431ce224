package main

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
)

// firstTier has the tests that no row puts elsewhere.
const firstTier = "base"

var tiers = []string{firstTier, "engine", "programs", "stories", "kernels"}

// A test's pace says whether `make test` runs it. The quick tests have a mode of the same name.
const quick, slow = "quick", "slow"

// label is a test's tier, mode, pace or turn.
type label struct {
	name string
	line int // of the row that gave the label; 0 for the default
	// paths are the beginnings of the paths of files. A change of such a file makes the test run
	// outside its turn.
	paths []string
}

// rule gives a label to one name in a row of test/tiers.txt, which describes its own format.
type rule struct {
	label
	pkg, test string
}

const rest = "*"

// pathsMark stands between the tests and the paths in the row of a turn.
const pathsMark = "if"

func (r rule) matches(t test) bool {
	pkg, withBelow := strings.CutSuffix(r.pkg, "/...")
	return (t.dir == pkg || withBelow && strings.HasPrefix(t.dir, pkg+"/")) && (r.test == t.name || r.test == rest)
}

// rows yields the number and the words of each line that is neither empty nor a comment.
func rows(text string) iter.Seq2[int, []string] {
	return func(yield func(int, []string) bool) {
		for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
			if words := strings.Fields(line); len(words) > 0 && words[0][0] != '#' && !yield(i+1, words) {
				return
			}
		}
	}
}

// classify gives each test one tier, one mode, one pace and at most one turn, according to the text
// of test/tiers.txt. It fails if a name in the table matches no test, or if two rows disagree about
// a test.
func classify(tests []test, table string) error {
	var tierRules, modeRules, paceRules, turnRules []rule
	var errs []error
	for line, words := range rows(table) {
		rules := &modeRules
		if slices.Contains(tiers, words[0]) {
			rules = &tierRules
		} else if words[0] == quick || words[0] == slow {
			rules = &paceRules
		} else if slices.Contains(turns, words[0]) || words[0] == everyTurn {
			rules = &turnRules
		} else if !slices.ContainsFunc(modes, func(m mode) bool { return m.name == words[0] }) {
			return fmt.Errorf("line %d: %q is not a tier, a mode, a pace or a turn", line, words[0])
		}
		var paths []string
		if words[0] == everyTurn {
			words[0] = ""
		} else if rules == &turnRules {
			at := slices.Index(words, pathsMark)
			if at < 0 || at == len(words)-1 {
				return fmt.Errorf("line %d: want %q and paths after the tests of a turn", line, pathsMark)
			}
			words, paths = words[:at], words[at+1:]
		}
		if len(words) < 3 {
			return fmt.Errorf("line %d: want a label, a package and tests", line)
		}
		for _, name := range words[2:] {
			r := rule{label{words[0], line, paths}, words[1], name}
			if !slices.ContainsFunc(tests, r.matches) {
				errs = append(errs, fmt.Errorf("line %d: %s has no test %s", line, r.pkg, name))
			}
			*rules = append(*rules, r)
		}
	}
	for i, t := range tests {
		tier, tierErr := choose(t, tierRules, firstTier)
		mode, modeErr := choose(t, modeRules, defaultMode)
		turn, turnErr := choose(t, turnRules, "")
		isUnit := mode.name == defaultMode || mode.name == raceMode
		usualPace := slow
		if tier.name == firstTier && isUnit {
			usualPace = quick
		}
		pace, paceErr := choose(t, paceRules, usualPace)
		tests[i].tier, tests[i].mode, tests[i].pace, tests[i].turn = tier, mode, pace, turn
		errs = append(errs, tierErr, modeErr, paceErr, turnErr)
	}
	return errors.Join(errs...)
}

// choose returns the label of the one rule that names the test, or else of the one rule for the
// rest of its package, or else the default.
func choose(t test, rules []rule, byDefault string) (label, error) {
	for _, name := range []string{t.name, rest} {
		var found []label
		for _, r := range rules {
			if r.test == name && r.matches(t) {
				found = append(found, r.label)
			}
		}
		if len(found) > 1 {
			return label{}, fmt.Errorf("lines %d and %d both have %s of %s", found[0].line, found[1].line, t.name, t.dir)
		}
		if len(found) == 1 {
			return found[0], nil
		}
	}
	return label{name: byDefault}, nil
}
