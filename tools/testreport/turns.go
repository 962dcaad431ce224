package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// turns are the labels of the tests that CI does not run for every commit.
var turns = []string{"turn1", "turn2", "turn3"}

// everyTurn labels a test that runs in every turn, although the rest of its package has one.
const everyTurn = "always"

// These values of the flag -turn are not the number of a turn.
const allTurns, byCommit = "all", "commit"

// recently is how long before HEAD's commit time a change still counts as a part of HEAD. CI gets
// many new commits at once, and does not know which commit it tested last. The span counts from the
// commit and not from the clock, so that every run of a commit chooses the same tests.
const recently = 6 * time.Hour

// turn says which of the tests with a turn a run includes. The zero value includes all.
type turn struct {
	name    string   // one of turns
	changed []string // the files that have changed recently
	why     string   // for the report
}

// chooseTurn returns the turn for the value of the flag -turn, in the repository in dir. It returns
// all turns if git cannot tell what has changed, as in a tarball or a shallow clone.
func chooseTurn(dir, value string) (turn, error) {
	switch {
	case value == "" || value == allTurns:
		return turn{}, nil
	case slices.Contains(turns, "turn"+value):
		return turn{name: "turn" + value, why: "as asked"}, nil
	case value != byCommit:
		return turn{}, fmt.Errorf("there is no turn %q; give a number from 1 to %d, %q or %q", value, len(turns), allTurns, byCommit)
	}
	t, err := turnOfHead(dir)
	if err != nil {
		return turn{why: err.Error()}, nil
	}
	return t, nil
}

// turnOfHead takes the turn from the hash of HEAD. It compares the working tree with the newest
// first parent that is not recent, so a recent merge counts with all its commits, however old.
func turnOfHead(dir string) (turn, error) {
	head, err := git(dir, "log", "-1", "--no-show-signature", "--format=%H %ct")
	if err != nil {
		return turn{}, err
	}
	var hash string
	var seconds int64
	if _, err := fmt.Sscan(head, &hash, &seconds); err != nil {
		return turn{}, fmt.Errorf("reading the commit %q: %w", head, err)
	}
	number, err := strconv.ParseUint(hash[:8], 16, 32)
	if err != nil {
		return turn{}, err
	}
	until := time.Unix(seconds, 0).Add(-recently)
	base, err := git(dir, "rev-list", "-1", "--first-parent", "--until="+until.Format(time.RFC3339), "HEAD")
	if err != nil {
		return turn{}, err
	}
	if base == "" {
		return turn{}, errors.New("git has no older commit to compare with")
	}
	files, err := git(dir, "diff", "--name-only", "--no-renames", "-z", base, "--")
	if err != nil {
		return turn{}, err
	}
	return turn{
		name:    turns[number%uint64(len(turns))],
		changed: strings.Split(files, "\x00"),
		why:     fmt.Sprintf("by the commit %.8s, with the changes since %.8s", hash, base),
	}, nil
}

func git(dir string, args ...string) (string, error) {
	out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).Output()
	if err != nil {
		return "", fmt.Errorf("running git %s: %w", args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}

// includes reports whether the run includes the test.
func (u turn) includes(t test) bool {
	isItsTurn := u.name == "" || t.turn.name == "" || t.turn.name == u.name
	return isItsTurn || u.changeOf(t) != ""
}

// changeOf returns the first path in the test's row that has changed, or "".
func (u turn) changeOf(t test) string {
	for _, path := range t.turn.paths {
		if slices.ContainsFunc(u.changed, func(file string) bool { return strings.HasPrefix(file, path) }) {
			return path
		}
	}
	return ""
}

// print prints the turn, and what the run does with the tests of the other turns.
func (u turn) print(out io.Writer, tests []test) {
	if u.name == "" {
		if u.why != "" {
			fmt.Fprintf(out, "turn  this run takes all turns: %s\n", u.why)
		}
		return
	}
	fmt.Fprintf(out, "turn  this run takes %s, %s; `make test-all` takes all turns\n", u.name, u.why)
	counts := map[string]int{}
	for _, t := range tests {
		if t.turn.name == "" || t.turn.name == u.name {
			continue
		}
		if path := u.changeOf(t); path != "" {
			counts[fmt.Sprintf("added, because %s has changed: %s of %s", path, t.pkg, t.turn.name)]++
		} else {
			counts[fmt.Sprintf("left out: %s of %s", t.pkg, t.turn.name)]++
		}
	}
	for _, line := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(out, "turn  %3d %s\n", counts[line], line)
	}
}

// checkPaths fails if a path in the row of a turn matches no file below root. Such a path would
// never count as changed.
func checkPaths(root string, tests []test) error {
	for _, t := range tests {
		for _, path := range t.turn.paths {
			if found, _ := filepath.Glob(root + "/" + path + "*"); len(found) == 0 {
				return fmt.Errorf("line %d: no file's path begins with %s", t.turn.line, path)
			}
		}
	}
	return nil
}
