package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/doc"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// test is a test, a fuzz target or an example that `go test` runs.
type test struct {
	module, dir      string // folders below the root of the tree, which is "."
	pkg, name        string // as in the events of `go test`
	tier, mode, pace label
	turn             label // has no name if every run of CI includes the test
}

func (t test) id() string { return t.pkg + " " + t.name }

var (
	moduleLine = regexp.MustCompile(`(?m)^module\s+(\S+)`)
	testName   = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)
)

// findTests returns the tests of all modules below root, without labels. It reads the source,
// because `go test -list` would have to link every package.
func findTests(root string) (all []test, err error) {
	packages := map[string]test{} // by folder
	err = fs.WalkDir(os.DirFS(root), ".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if name := d.Name(); dir != "." && (name[0] == '.' || name[0] == '_' || name == "testdata" || dir == "bin") {
			return fs.SkipDir
		}
		parent := packages[path.Dir(dir)]
		t := test{module: parent.module, dir: dir, pkg: parent.pkg + "/" + d.Name()}
		mod, _ := os.ReadFile(filepath.Join(root, dir, "go.mod")) // Most folders have none.
		if m := moduleLine.FindSubmatch(mod); m != nil {
			t.module, t.pkg = dir, string(m[1])
		}
		packages[dir] = t
		names, err := testsIn(filepath.Join(root, dir))
		for _, t.name = range names {
			all = append(all, t)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("listing the tests: %w", err)
	}
	return all, nil
}

// testsIn returns the names of the tests in one folder. It leaves out the files that are named for
// another system, but ignores build tags. A test behind a tag that no mode sets is therefore
// planned, and fails the run because it has no result.
func testsIn(dir string) (names []string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	byName := build.Default
	byName.OpenFile = func(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("package p")), nil }
	for _, file := range files {
		if isBuilt, _ := byName.MatchFile(dir, file.Name()); !isBuilt || !strings.HasSuffix(file.Name(), "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, file.Name()), nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.Name != "TestMain" && testName.MatchString(fn.Name.Name) {
				names = append(names, fn.Name.Name)
			}
		}
		for _, e := range doc.Examples(f) {
			if e.Output != "" || e.EmptyOutput {
				names = append(names, "Example"+e.Name)
			}
		}
	}
	return names, nil
}
