package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// readTests returns the tests of the tree in root, with their labels.
func readTests(root string) ([]test, error) {
	all, err := findTests(root)
	if err != nil {
		return nil, err
	}
	return all, load(filepath.Join(root, tiersFile), func(text string) error {
		if err := classify(all, text); err != nil {
			return err
		}
		return checkPaths(root, all)
	})
}

// selection says which tests a run includes.
type selection struct {
	chosen []test
	others []test // the tests of the other tiers
	notes  string // lines on the tests that the run leaves out of its own tiers
}

// selectTests chooses the tests of the tiers, or the quick tests, that the turn includes and that
// have not passed already.
func selectTests(all []test, tierNames []string, turn turn, passed passedTests) selection {
	var s selection
	var covered int
	for _, t := range all {
		if slices.Contains(tierNames, quick) && t.pace.name == quick {
			t.mode.name = quick
		}
		switch {
		case t.mode.name != quick && !slices.Contains(tierNames, t.tier.name):
			s.others = append(s.others, t)
		case passed.covers(t):
			covered++
		case turn.includes(t):
			s.chosen = append(s.chosen, t)
		}
	}
	var notes strings.Builder
	turn.print(&notes, all)
	if covered > 0 {
		fmt.Fprintf(&notes, "left out %3d that have passed in `make test`\n", covered)
	}
	s.notes = notes.String()
	return s
}

// turns returns the turns that have a chosen test.
func (s selection) turns() []string {
	return slices.DeleteFunc(slices.Clone(turns), func(name string) bool {
		return !slices.ContainsFunc(s.chosen, func(t test) bool { return t.turn.name == name })
	})
}
