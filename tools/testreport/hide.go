package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// hiddenVar names the environment variable that tells testcluster.Need which folder holds the
// stand-ins for hidden programs (see standIn). The stand-ins alone are not enough: a task has its
// own PATH, so a test that runs a hidden program as a task would bypass them.
const hiddenVar = "WARDEN_TEST_HIDDEN"

// standIn takes the place of a hidden program. It records the call, because a test may ignore the
// failure and then test less.
const standIn = `#!/bin/sh
echo "a test in $PWD called ${0##*/}, which test/needs.txt does not give to its tier" | tee -a "${0%/*}/.calls" >&2
exit 127
`

// hide fills the new folder dir with a stand-in for each program that the chosen tiers and turns
// do not install, according to the text of test/needs.txt. With dir first in PATH, a tier fails on
// a machine that has all programs, just as it would on a new machine.
func hide(dir, needs string, chosenTiers, chosenTurns []string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for line, words := range rows(needs) {
		if len(words) < 3 {
			return fmt.Errorf("line %d: want a program, those who need it, and packages", line)
		}
		users := strings.Split(words[1], ",")
		tierNeedsIt := slices.Contains(users, firstTier) || overlap(users, chosenTiers)
		turnNeedsIt := !overlap(users, turns) || overlap(users, chosenTurns)
		isNeeded := tierNeedsIt && turnNeedsIt
		if !isNeeded && !filepath.IsAbs(words[0]) {
			if err := os.WriteFile(filepath.Join(dir, words[0]), []byte(standIn), 0o755); err != nil {
				return err
			}
		}
	}
	return nil
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
}

// hiddenCalls returns an error if a stand-in in dir was called.
func hiddenCalls(dir string) error {
	calls, _ := os.ReadFile(filepath.Join(dir, ".calls")) // Only a call creates the file.
	if len(calls) == 0 {
		return nil
	}
	return fmt.Errorf("%sMove the test to another tier or turn in test/tiers.txt",
		strings.Join(slices.Compact(slices.Sorted(strings.Lines(string(calls)))), ""))
}
