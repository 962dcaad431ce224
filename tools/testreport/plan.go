package main

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// mode is a way to run tests. test/tiers.txt says which tests run in each mode, and why.
type mode struct {
	name string
	// The tests without a turn run in lane, and the others in turnLane.
	lane, turnLane int
	flags          string // of `go test`
	// cgo is the value of CGO_ENABLED. With "0", a mode reuses the packages that `make build`
	// compiled.
	cgo string
}

const defaultMode, raceMode, plainMode = "units", "race", "plain"

// Three lanes run side by side. Each lane runs its modes in the order of this list.
//
// A cluster uses processor time as long as it exists, for heartbeats, polls and a test's traffic.
// Running more clusters at once makes each last longer, which costs more in total. So the first
// lane begins with the unit tests, which use the processors while the clusters wait. It then takes
// the stories of the turn, so that the lanes end at about the same time. The check comes last
// there.
var modes = []mode{
	{quick, 0, 0, "-p 6", "0"},
	{raceMode, 0, 0, "-race -p 3", "1"},
	{defaultMode, 0, 0, "-p 3", "0"},
	{"clusters", 1, 0, "-p 1", "0"},
	{"guests", 2, 2, "-p 2", "0"},
	{"greedy", 2, 2, "-race -p 1", "1"},
	{plainMode, 2, 2, "", "0"},
	{"cgo", 2, 2, "", "1"},
	{"peers", 2, 2, "-short -vet=all", "0"},
}

// A batch has the tests of one mode and one turn. Each batch starts its own test programs, so their
// processor times do not depend on the other turns.
type batch struct {
	mode
	turn string // empty for the tests without a turn
}

// batches returns all batches, in the order in which they start.
func batches() (all []batch) {
	for _, m := range modes {
		all = append(all, batch{mode: m})
		m.lane = m.turnLane
		for _, turn := range turns {
			all = append(all, batch{m, turn})
		}
	}
	return all
}

func (b batch) has(t test) bool { return t.mode.name == b.name && t.turn.name == b.turn }

func (b batch) String() string { return batchName(b.name, b.turn) }

func batchName(mode, turn string) string {
	if turn == "" {
		return mode
	}
	return mode + "," + turn
}

const lanes = 3

// plan returns the commands of each lane. Together the commands run each chosen test once. The
// parameter all lists the tests of every tier, goTest is `go test` with its flags, and wrapper is
// the command for its -exec flag.
//
// One command tests many packages, because each start of the go command costs a second. The flag
// -run cannot select the tests: it applies to all these packages, and tests in different packages
// can have the same name. Instead, plan writes a pattern for each package below the folder work.
// `go test` starts each test binary through this program, which adds the pattern (see runPicked).
func plan(all, chosen []test, goTest []string, wrapper, work string, cpu *meter) ([][]command, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	total, packages := map[string]int{}, map[string]string{} // by folder
	for _, t := range all {
		total[t.dir]++
		packages[t.dir] = t.pkg
	}
	chosen = slices.Clone(chosen)
	slices.SortStableFunc(chosen, func(a, b test) int { return cmp.Or(a.mode.line, math.MaxInt) - cmp.Or(b.mode.line, math.MaxInt) })
	commands := make([][]command, lanes)
	for _, b := range batches() {
		var modules []string
		// the folders with tests of other tiers than the first
		beyondFirst := map[string]bool{}
		dirs, names := map[string][]string{}, map[string][]string{} // by module, and by folder
		for _, t := range chosen {
			if !b.has(t) {
				continue
			}
			if dirs[t.module] == nil {
				modules = append(modules, t.module)
			}
			if names[t.dir] == nil {
				dirs[t.module] = append(dirs[t.module], t.dir)
			}
			names[t.dir] = append(names[t.dir], t.name)
			beyondFirst[t.dir] = beyondFirst[t.dir] || t.tier.name != firstTier
		}
		for _, module := range modules {
			picks := filepath.Join(work, b.String())
			c := command{name: fmt.Sprintf("the tests of mode %s in %s", b, filepath.Join(module, "go.mod")), dir: module}
			c.account = cpu.account(fmt.Sprintf("compiling and linking (%s)", b))
			c.env = []string{"CGO_ENABLED=" + b.cgo}
			c.argv = slices.Concat(goTest, strings.Fields(b.flags), []string{"-exec", fmt.Sprintf("%s '%s' -picks '%s'", wrapper, self, picks)})
			for _, dir := range dirs[module] {
				rel, err := filepath.Rel(module, dir)
				if err == nil && len(names[dir]) < total[dir] {
					err = pick(picks, dir, patternFile, "^("+strings.Join(names[dir], "|")+")$")
				}
				if err == nil && !beyondFirst[dir] {
					err = pick(picks, dir, hiddenFile, firstHidden(work))
				}
				if err == nil {
					err = pick(picks, dir, accountFile, cpu.account(fmt.Sprintf("%s (%s)", packages[dir], b)))
				}
				if err != nil {
					return nil, err
				}
				c.argv = append(c.argv, "./"+strings.TrimPrefix(rel, "."))
			}
			commands[b.lane] = append(commands[b.lane], c)
		}
	}
	return commands, nil
}

// These files tell runPicked how to run a package.
const (
	patternFile = ".run"     // the -run pattern; without it, all tests run
	hiddenFile  = ".hidden"  // a folder with further stand-ins
	accountFile = ".account" // where the processor time is counted
)

// firstHidden returns the folder that hides all programs but those of the first tier. A package
// with only tests of that tier gets it, even while other tiers run.
func firstHidden(work string) string { return filepath.Join(work, "hidden-"+firstTier) }

// pick writes one of these files for the package in dir, below the folder picks.
func pick(picks, dir, name, text string) error {
	folder, err := pickFolder(picks, dir)
	if err == nil {
		err = os.MkdirAll(folder, 0o700)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600)
}

// pickFolder returns the folder of the files for the package in dir. Its path contains the
// package's real path, because pick and runPicked have different working directories.
func pickFolder(picks, dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	return filepath.Join(picks, dir), err
}

// runPicked replaces this process with the test binary in argv. `go test` has made the binary's
// package the working directory.
func runPicked(picks string, argv []string) error {
	folder, err := pickFolder(picks, ".")
	if err != nil {
		return err
	}
	if pattern, err := os.ReadFile(filepath.Join(folder, patternFile)); err == nil {
		argv = append(argv, "-test.run="+string(pattern))
	} else if !os.IsNotExist(err) {
		return err
	}
	if hidden, err := os.ReadFile(filepath.Join(folder, hiddenFile)); err == nil {
		os.Setenv("PATH", string(hidden)+":"+os.Getenv("PATH"))
		os.Setenv(hiddenVar, string(hidden))
	}
	if account, err := os.ReadFile(filepath.Join(folder, accountFile)); err == nil {
		enter(string(account), os.Getpid())
	}
	return syscall.Exec(argv[0], argv, os.Environ())
}
