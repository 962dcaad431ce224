package warden_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// productFiles calls f with each hand-written Go file of the product, and the folder of that file.
func productFiles(t *testing.T, f func(dir string, file *ast.File)) {
	t.Helper()
	sources(t, func(path, text string) {
		if strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "test/") {
			return
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if !ast.IsGenerated(file) {
			f(filepath.Dir(path), file)
		}
	})
}

func isInternal(dir string) bool { return slices.Contains(strings.Split(dir, "/"), "internal") }

// TestNewPackagesAreInternal wants no import path beyond those of the newest release, because each
// one is a promise for good. Nobody can import a program.
func TestNewPackagesAreInternal(t *testing.T) {
	newest := regexp.MustCompile(`(?m)^RELEASES :=.* (\w+)$`).FindStringSubmatch(document(t, "Makefile"))
	if newest == nil {
		t.Fatal("the Makefile has no RELEASES")
	}
	testcluster.Commit(t, newest[1])
	out, err := exec.Command("git", "ls-tree", "-r", "--name-only", newest[1]).Output()
	if err != nil {
		t.Fatalf("listing the files of release %s: %v", newest[1], err)
	}
	known := map[string]bool{}
	for path := range strings.FieldsSeq(string(out)) {
		if strings.HasSuffix(path, ".go") {
			known[filepath.Dir(path)] = true
		}
	}
	productFiles(t, func(dir string, file *ast.File) {
		if !known[dir] && !isInternal(dir) && file.Name.Name != "main" {
			t.Errorf("package %s is new: move it below a folder named internal", dir)
			known[dir] = true
		}
	})
}
