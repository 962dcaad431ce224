package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestMain lets the test binary stand in for this program, which `go test` calls with -picks.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "-picks" {
		main()
	}
	m.Run()
}

// tree has two packages that share the names of tests, and a second module.
var tree = map[string]string{
	"go.mod":   "module m\ngo 1.27\n",
	"b/go.mod": "module other\ngo 1.27\n",
	"a_test.go": `package m
import ("fmt"; "os"; "os/exec"; "testing")
func TestA(t *testing.T) {
	if path, _ := exec.LookPath("tty"); path != os.Getenv("WARDEN_TEST_HIDDEN")+"/tty" { t.Error("the stand-in is not", path) }
}
func TestAB(t *testing.T) { t.Skip("needs root") }
func TestCalls(t *testing.T) { exec.Command("tty").Run() }
func TestCrashes(t *testing.T) { os.WriteFile(t.TempDir()+"/log", []byte("last words"), 0o600); os.Exit(3) }
func Testify() {}
func FuzzA(f *testing.F) { f.Fuzz(func(*testing.T, int) {}) }
func Example() {
	fmt.Println(1)
	// Output: 1
}`,
	"p/a_test.go":          "package p\nimport \"testing\"\nfunc TestA(t *testing.T) { t.Skip(\"needs root\") }\nfunc TestAB(t *testing.T) {}",
	"p/a_windows_test.go":  "package p\nimport \"testing\"\nfunc TestWindows(t *testing.T) {}",
	"p/tagged_test.go":     "//go:build never\npackage p\nimport \"testing\"\nfunc TestTagged(t *testing.T) {}",
	"p/testdata/a_test.go": "not Go",
	"b/a_test.go":          "package b\nimport \"testing\"\nfunc TestA(t *testing.T) {}",
	tiersFile: `plain . *
plain p *
plain b *
engine . TestAB
engine p TestA
programs . TestCalls
kernels . TestCrashes
kernels p TestTagged
turn2 b * if b/
quick p TestA TestAB`,
	needsFile:   "tty stories coreutils",
	skipsFile:   "",
	budgetsFile: "1000 m/p (quick)",
}

// TestRun runs tiers of a small tree with the real go command.
func TestRun(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range tree {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("TMPDIR", t.TempDir())
	// The tests that run beside this one create and remove the shared resources.
	defer func(real func() map[string]bool) { shared = real }(shared)
	shared = func() map[string]bool { return nil }
	for _, c := range []struct {
		options
		isGood bool
		says   string
	}{
		{options{tiers: "base", isRoot: true}, true, "5 passed, 0 failed, 0 skipped"},
		// tty stays hidden from TestA.
		{options{tiers: "base,stories", isRoot: true}, true, "5 passed, 0 failed, 0 skipped"},
		{options{tiers: "engine", isRoot: true}, false, "fail  m/p TestA skipped itself"},
		{options{tiers: "base,engine"}, true, "left out   1 of m: needs root\n"},
		{options{tiers: "quick", isRoot: true}, true, "left out   2 that `make test-kernels` runs\n1 passed, 0 failed, 1 skipped"},
		{options{tiers: "quick", passed: "passed.txt"}, true, "1 passed, 0 failed, 1 skipped"},
		// The tiers repeat the quick test that skipped itself, and not the one that passed.
		{options{tiers: "base,engine", passed: "passed.txt", onlyList: true}, true, "base plain b TestA turn2\nengine plain p TestA\n"},
		{options{tiers: "base", passed: "passed.txt"}, true, "left out   1 that have passed in `make test`\n"},
		{options{tiers: "base", passed: "missing.txt"}, false, "reading missing.txt"},
		{options{tiers: "base", turn: "1"}, true, "turn    1 left out: other of turn2\n"},
		{options{tiers: "base", turn: "4"}, false, `there is no turn "4"`},
		{options{tiers: "quick", onlyList: true}, true, "base quick p TestAB\n"},
		{options{tiers: "programs"}, false, "called tty, which test/needs.txt does not give to its tier"},
		{options{tiers: "programs,stories"}, true, "1 passed, 0 failed"},
		{options{tiers: "programs,stories", check: "false"}, false, "running false: exit status 1"},
		{options{tiers: "kernels"}, false, "/log\n        last words\n"},
		{options{tiers: "kernels"}, false, "fail  m/p did not run TestTagged\n"},
		{options{tiers: "kernel"}, false, `there is no tier "kernel"`},
		{options{tiers: "engine", onlyList: true}, true, "engine plain . TestAB\nengine plain p TestA\n"},
		{options{}, true, "left out   1 of m/p: needs root\n"},
	} {
		c.goTest, c.wrapper = strings.Fields("go test -json -vet=off -count=1"), "env"
		if c.tiers == "" {
			c.goTest = append(c.goTest, "./p")
		}
		var out strings.Builder
		err := run(c.options, &out)
		if (err == nil) != c.isGood || !strings.Contains(fmt.Sprint(&out, err), c.says) {
			t.Errorf("run(%+v) = %v\n%s\nwant success = %v, and %q", c.options, err, &out, c.isGood, c.says)
		}
	}
	durations, err := os.ReadFile(filepath.Join(durationsDir, "quick.txt"))
	if err != nil {
		t.Fatal(err)
	}
	wantIn(t, string(durations), " pass m/p\n", " pass m/p TestAB\n", " skip m/p TestA\n")
	if m := newMeter(); m != nil {
		m.close()
		costs, err := os.ReadFile(filepath.Join(durationsDir, "quick.cpu.txt"))
		if err != nil {
			t.Fatal(err)
		}
		wantIn(t, string(costs), " m/p (quick)\n", " compiling and linking (quick)\n")
	}
}
