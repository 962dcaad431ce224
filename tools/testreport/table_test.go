package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../.."

// TestEachTestIsInOneTier checks the project's own table against the tests of all its modules.
func TestEachTestIsInOneTier(t *testing.T) {
	all, err := readTests(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, module := range []string{".", "tools", "kms", "test/bench/peers"} {
		if !slices.ContainsFunc(all, func(t test) bool { return t.module == module }) {
			t.Errorf("findTests() has no test of the module %s", module)
		}
	}
}

// TestCIRunsEachTierOnce reads the tiers from the commands that the targets of .ci/run would run.
func TestCIRunsEachTierOnce(t *testing.T) {
	script, err := os.ReadFile(filepath.Join(root, ".ci/run"))
	if err != nil {
		t.Fatal(err)
	}
	var ci []string
	for _, m := range regexp.MustCompile(`(?m)^make (test.*)$`).FindAllSubmatch(script, -1) {
		ci = append(ci, strings.Fields(string(m[1]))...)
	}
	for _, targets := range [][]string{ci, {"test", "test-rest"}} {
		var out strings.Builder
		// Even with -n, make would run the line of setup-turn that calls make.
		dry := command{dir: root, argv: append([]string{"make", "-n", "-o", "setup-turn"}, targets...)}
		if err := dry.run([]string{"MAKEFLAGS="}, &out); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range regexp.MustCompile(` -tiers (\S+)`).FindAllStringSubmatch(out.String(), -1) {
			got = append(got, strings.Split(m[1], ",")...)
		}
		if want := append([]string{quick}, tiers...); !slices.Equal(got, want) || strings.Count(out.String(), " -check ") != 1 {
			t.Errorf("make -n %s runs the tiers %q, want %q and the check once:\n%s", targets, got, want, &out)
		}
	}
}

// TestCINeedsRoot checks that CI does not pass without root, where every test may skip itself.
func TestCINeedsRoot(t *testing.T) {
	for user, wantPass := range map[string]bool{"0": true, "1000": false} {
		bin := t.TempDir()
		for name, script := range map[string]string{"id": "echo " + user, "make": "true"} {
			if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		ci := command{dir: root, argv: []string{"bash", ".ci/run"}, isCheck: true}
		if err := ci.run([]string{"PATH=" + bin + ":" + os.Getenv("PATH")}, io.Discard); (err == nil) != wantPass {
			t.Errorf(".ci/run as user %s = %v, want success = %v", user, err, wantPass)
		}
	}
}

// Each table gives the four tests their TIER/MODE, which is test/units by default. A line that is
// malformed, matches no test or conflicts with another is an error.
func TestClassify(t *testing.T) {
	for table, want := range map[string]string{
		"":                                 "base/units base/units base/units base/units",
		"engine a *\nbase a TestB":         "engine/units base/units base/units base/units",
		"# c\r\nengine a/... TestA\r\n":    "engine/units base/units engine/units base/units",
		"plain a TestA\ngreedy a/... *":    "base/plain base/greedy base/greedy base/units",
		"engine a TestA TestC":             "line 1: a has no test TestC",
		"engine c *":                       "line 1: c has no test *",
		"engine a TestA\nstories a TestA":  "lines 1 and 2 both have TestA of a",
		"engine a/b *\nstories a/... *":    "lines 1 and 2 both have TestA of a/b",
		"plain a/b TestA\nunits a/b TestA": "lines 1 and 2 both have TestA of a/b",
		"engin a TestA":                    `line 1: "engin" is not a tier, a mode, a pace or a turn`,
		"turn1 a TestA":                    `line 1: want "if" and paths after the tests of a turn`,
		"turn1 a if a/":                    "line 1: want a label, a package and tests",
		"engine a":                         "line 1: want a label, a package and tests",
	} {
		tests := []test{{dir: "a", name: "TestA"}, {dir: "a", name: "TestB"}, {dir: "a/b", name: "TestA"}, {dir: "ab", name: "TestA"}}
		err := classify(tests, table)
		got := fmt.Sprint(err)
		if err == nil {
			var labels []string
			for _, t := range tests {
				labels = append(labels, t.tier.name+"/"+t.mode.name)
			}
			got = strings.Join(labels, " ")
		}
		if got != want {
			t.Errorf("classify(%q) = %s, want %s", table, got, want)
		}
	}
}

func TestPace(t *testing.T) {
	for table, want := range map[string]string{
		"":                              "quick quick",
		"race a TestA":                  "quick quick",
		"slow a TestA":                  "slow quick",
		"engine a TestA\nplain a TestB": "slow slow",
		"slow a *\nquick a TestB":       "slow quick",
		"clusters a *\nquick a TestA":   "quick slow",
	} {
		tests := []test{{dir: "a", name: "TestA"}, {dir: "a", name: "TestB"}}
		err := classify(tests, table)
		if got := tests[0].pace.name + " " + tests[1].pace.name; err != nil || got != want {
			t.Errorf("classify(%q) = %s, %v, want %s", table, got, err, want)
		}
	}
}
