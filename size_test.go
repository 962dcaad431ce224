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
)

// The sizes at which a package or a type is cut by its nouns. The aims are 9,000 and 60.
const (
	packageLines = 9_600
	typeMethods  = 75
)

// productFiles calls f with each hand-written Go file of the product, and the folder of that file.
func productFiles(t *testing.T, f func(dir string, file *ast.File, lines int)) {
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
			f(filepath.Dir(path), file, strings.Count(text, "\n"))
		}
	})
}

func isInternal(dir string) bool { return slices.Contains(strings.Split(dir, "/"), "internal") }

// TestPackagesAndTypesStaySmall leaves out the types that other programs can import, because those
// cannot lose a method.
func TestPackagesAndTypesStaySmall(t *testing.T) {
	lines, methods := map[string]int{}, map[string]int{}
	productFiles(t, func(dir string, file *ast.File, n int) {
		lines[dir] += n
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil {
				receiver := f.Recv.List[0].Type
				if pointer, ok := receiver.(*ast.StarExpr); ok {
					receiver = pointer.X
				}
				if name, ok := receiver.(*ast.Ident); ok && (isInternal(dir) || !name.IsExported()) {
					methods[dir+"."+name.Name]++
				}
			}
		}
	})
	for dir, n := range lines {
		if n > packageLines {
			t.Errorf("package %s has %d lines, want at most %d", dir, n, packageLines)
		}
	}
	for name, n := range methods {
		if n > typeMethods {
			t.Errorf("type %s has %d methods, want at most %d", name, n, typeMethods)
		}
	}
}

// TestNewPackagesAreInternal wants no import path beyond those of the newest release, because each
// one is a promise for good. Nobody can import a program.
func TestNewPackagesAreInternal(t *testing.T) {
	newest := regexp.MustCompile(`(?m)^RELEASES :=.* (\w+)$`).FindStringSubmatch(document(t, "Makefile"))
	if newest == nil {
		t.Fatal("the Makefile has no RELEASES")
	}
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
	productFiles(t, func(dir string, file *ast.File, _ int) {
		if !known[dir] && !isInternal(dir) && file.Name.Name != "main" {
			t.Errorf("package %s is new: move it below a folder named internal", dir)
			known[dir] = true
		}
	})
}
