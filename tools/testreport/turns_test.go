package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// repository is a git repository whose commits have chosen times.
type repository struct {
	t   *testing.T
	dir string
}

// git runs git at the given hour after a fixed day has begun.
func (r repository) git(hour int, args ...string) {
	r.t.Helper()
	date := time.Date(2020, 1, 1, hour, 0, 0, 0, time.UTC).Format(time.RFC3339)
	cmd := exec.Command("git", append([]string{"-C", r.dir, "-c", "user.name=a", "-c", "user.email=a@example.com"}, args...)...)
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_DATE="+date, "GIT_COMMITTER_DATE="+date)
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("git %q: %v\n%s", args, err, out)
	}
}

func (r repository) write(file, text string) {
	r.t.Helper()
	if err := save(filepath.Join(r.dir, file), text); err != nil {
		r.t.Fatal(err)
	}
}

func (r repository) commit(hour int, file string) {
	r.t.Helper()
	r.write(file, file)
	r.git(hour, "add", ".")
	r.git(hour, "commit", "-m", file)
}

func TestTurnOfACommit(t *testing.T) {
	r := repository{t, t.TempDir()}
	choose := func() turn {
		t.Helper()
		u, err := chooseTurn(r.dir, byCommit)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}
	r.git(0, "init", "-b", "main")
	if u := choose(); u.name != "" || u.why == "" {
		t.Errorf("chooseTurn(no commit) = %+v, want all turns and a reason", u)
	}
	r.commit(0, "edited")
	if u := choose(); u.name != "" || u.why == "" {
		t.Errorf("chooseTurn(no older commit) = %+v, want all turns and a reason", u)
	}

	r.commit(1, "moved")
	r.git(2, "switch", "-c", "side")
	r.commit(2, "merged")
	r.git(3, "switch", "main")
	r.commit(13, "old")
	r.commit(15, "recent")
	r.git(16, "mv", "moved", "elsewhere")
	r.git(16, "commit", "-m", "move")
	r.git(20, "merge", "--no-edit", "side")
	r.write("edited", "not committed")
	if got, want := strings.Join(choose().changed, " "), "edited elsewhere merged moved recent "; got != want {
		t.Errorf("chooseTurn().changed = %q, want %q", got, want)
	}

	taken := map[string]bool{}
	for i := 0; i < 100 && len(taken) < len(turns); i++ {
		r.commit(21, fmt.Sprint(i))
		taken[choose().name] = true
	}
	if len(taken) != len(turns) || taken[""] {
		t.Errorf("the commits take %v, want each turn", taken)
	}
}

func TestSelectTests(t *testing.T) {
	all := []test{{dir: "a", name: "TestUnit"}, {dir: "a", name: "TestRaced"}, {dir: "a", name: "TestOne"}, {dir: "a", name: "TestTwo"}}
	for i := range all {
		all[i].pkg = "m/a"
	}
	const table = "race a TestRaced\nturn1 a TestOne if a/one_\nturn2 a TestTwo if a/two/ docs/two.md"
	if err := classify(all, table); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		turn               turn
		passed             passedTests
		tests, turns, says string
	}{
		{turn{}, nil, "TestUnit TestRaced TestOne TestTwo", "turn1 turn2", ""},
		{turn{name: "turn1"}, nil, "TestUnit TestRaced TestOne", "turn1", "1 left out: m/a of turn2\n"},
		{turn{name: "turn3", changed: []string{"a/twofold.go", "b/a/one_test.go"}}, nil, "TestUnit TestRaced", "", "takes turn3"},
		{turn{name: "turn3", changed: []string{"a/one_test.go"}}, nil, "TestUnit TestRaced TestOne", "turn1", "because a/one_ has changed"},
		{turn{name: "turn1", changed: []string{"docs/two.md"}}, nil, "TestUnit TestRaced TestOne TestTwo", "turn1 turn2", "1 added"},
		{turn{name: "turn3"}, passedTests{"m/a TestUnit": true, "m/a TestRaced": true}, "TestRaced", "", "1 that have passed"},
	} {
		s := selectTests(all, tiers, c.turn, c.passed)
		var names []string
		for _, t := range s.chosen {
			names = append(names, t.name)
		}
		if strings.Join(names, " ") != c.tests || strings.Join(s.turns(), " ") != c.turns {
			t.Errorf("selectTests(%+v, %v) = %q of %q, want %s of %q", c.turn, c.passed, names, s.turns(), c.tests, c.turns)
		}
		wantIn(t, s.notes, c.says)
	}
	if err := checkPaths(t.TempDir(), all); !strings.Contains(fmt.Sprint(err), "line 2: no file's path begins with a/one_") {
		t.Errorf("checkPaths(an empty tree) = %v, want an error for line 2", err)
	}
}

// TestATurnHasItsOwnPrograms wants the turn's part of a package in a command of its own.
func TestATurnHasItsOwnPrograms(t *testing.T) {
	all := []test{{name: "TestCore"}, {name: "TestOne"}, {name: "TestRest"}}
	for i := range all {
		all[i].module, all[i].dir, all[i].pkg = ".", ".", "m"
	}
	if err := classify(all, "clusters . *\nalways . TestCore\nturn1 . TestOne if a\nturn2 . * if b"); err != nil {
		t.Fatal(err)
	}
	work := t.TempDir()
	commands, err := plan(all, selectTests(all, tiers, turn{name: "turn2"}, nil).chosen, nil, "env", work, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(commands[0]) != 1 || len(commands[1]) != 1 || len(commands[2]) != 0 {
		t.Errorf("plan() = %+v, want one command in each of the first two lanes", commands)
	}
	for batch, want := range map[string]string{"clusters": "^(TestCore)$", "clusters,turn1": "", "clusters,turn2": "^(TestRest)$"} {
		folder, err := pickFolder(filepath.Join(work, batch), ".")
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := os.ReadFile(filepath.Join(folder, patternFile)); string(got) != want {
			t.Errorf("the batch %s runs %q, want %q", batch, got, want)
		}
	}
}

// TestCIRunsEachTestOnce checks the project's own table. Over the three turns, each test runs once,
// and a quick test runs again only for the race detector.
func TestCIRunsEachTestOnce(t *testing.T) {
	all, err := readTests(root)
	if err != nil {
		t.Fatal(err)
	}
	passed, runs := passedTests{}, map[string]int{}
	for _, t := range selectTests(all, []string{quick}, turn{}, nil).chosen {
		passed[t.id()] = true
	}
	for _, name := range turns {
		for _, t := range selectTests(all, tiers, turn{name: name}, passed).chosen {
			runs[t.id()]++
		}
	}
	for _, c := range all {
		isRaced := c.mode.name == raceMode || c.id() == "warden/test/e2e TestCore"
		want := len(turns)
		if c.turn.name != "" {
			want = 1
		} else if passed[c.id()] && !isRaced {
			want = 0
		}
		if runs[c.id()] != want {
			t.Errorf("%s runs in %d turns, want %d", c.id(), runs[c.id()], want)
		}
	}
}

// TestProgramsOfATurn wants a program either installed or hidden, by the turns that run.
func TestProgramsOfATurn(t *testing.T) {
	const needs = "always engine a\nfirst engine,turn1 b\nsecond engine,turn2 c\nother stories,turn1 d\n"
	r := repository{t, t.TempDir()}
	script, err := os.ReadFile(filepath.Join(root, "test/install.sh"))
	if err != nil {
		t.Fatal(err)
	}
	r.write("install.sh", string(script))
	r.write("needs.txt", needs)
	for name, text := range map[string]string{"id": "echo 0", "apt-get": "true"} {
		if err := os.WriteFile(filepath.Join(r.dir, name), []byte("#!/bin/sh\n"+text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for chosen, want := range map[string]struct{ installed, hidden string }{
		"":            {"a", "first other second"},
		"turn1":       {"a b", "other second"},
		"turn1 turn2": {"a b c", "other"},
	} {
		var out strings.Builder
		install := command{dir: r.dir, argv: []string{"bash", "install.sh", "engine"}}
		if err := install.run([]string{"PATH=" + r.dir + ":" + os.Getenv("PATH"), "WARDEN_TURNS=" + chosen}, &out); err != nil {
			t.Fatal(err)
		}
		wantIn(t, out.String(), "installing "+want.installed+"\n")

		dir := filepath.Join(t.TempDir(), "hidden")
		if err := hide(dir, needs, []string{"engine"}, strings.Fields(chosen)); err != nil {
			t.Fatal(err)
		}
		hidden, _ := filepath.Glob(dir + "/*")
		for i := range hidden {
			hidden[i] = filepath.Base(hidden[i])
		}
		if !slices.Equal(hidden, strings.Fields(want.hidden)) {
			t.Errorf("hide(%q) hides %q, want %s", chosen, hidden, want.hidden)
		}
	}
}
