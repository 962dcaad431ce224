package warden_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warden"
)

// applyVersionName matches the names of the variables, fields and methods that hold an apply
// version.
var applyVersionName = regexp.MustCompile(`^(version|rules|(Get)?[aA]pplyVersion)$`)

// isApplyVersion reports whether e is an apply version, or the minimum or maximum of such a
// version.
func isApplyVersion(e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return applyVersionName.MatchString(e.Name)
	case *ast.SelectorExpr:
		return isApplyVersion(e.Sel)
	case *ast.CallExpr:
		if f, ok := e.Fun.(*ast.Ident); ok && (f.Name == "min" || f.Name == "max") {
			return slices.ContainsFunc(e.Args, isApplyVersion)
		}
		return isApplyVersion(e.Fun)
	}
	return false
}

// isBareNumber reports whether e is an integer literal other than 0, which means "no version".
func isBareNumber(e ast.Expr) bool {
	literal, ok := ast.Unparen(e).(*ast.BasicLit)
	return ok && literal.Kind == token.INT && literal.Value != "0"
}

// TestVersionsAreNamed checks that code compares an apply version only with a constant of
// version.go, so that each comparison names the feature that it guards.
func TestVersionsAreNamed(t *testing.T) {
	comparisons := []token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ, token.EQL, token.NEQ}
	sources(t, func(path, text string) {
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		files := token.NewFileSet()
		f, err := parser.ParseFile(files, path, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(f) {
			e, ok := n.(*ast.BinaryExpr)
			if !ok || !slices.Contains(comparisons, e.Op) {
				continue
			}
			if isApplyVersion(e.X) && isBareNumber(e.Y) || isBareNumber(e.X) && isApplyVersion(e.Y) {
				t.Errorf("%s: an apply version is compared with a number; use a constant of version.go", files.Position(e.Pos()))
			}
		}
	})
}

// oldVersionsOutsideTheApply lists the files that may name an old version although the apply does
// not import them, each with its reason.
var oldVersionsOutsideTheApply = map[string]string{}

// TestOldVersionsStayOnTheApplyPath checks that only the apply, and the packages that it imports,
// name a version up to warden.OldestVersion. No other code runs under the rules of such a version,
// so a gate there is dead code.
func TestOldVersionsStayOnTheApplyPath(t *testing.T) {
	isOld := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^\t(\w+Version) = (\d+)$`).FindAllStringSubmatch(document(t, "version.go"), -1) {
		version, _ := strconv.Atoi(m[2])
		isOld[m[1]] = version <= warden.OldestVersion
	}
	if !isOld["NetworksVersion"] {
		t.Fatal("found no constants in version.go")
	}
	const apply = "store/state"
	graph, constant := readImports(t), regexp.MustCompile(`\bwarden\.(\w+Version)\b`)
	unused := maps.Clone(oldVersionsOutsideTheApply)
	sources(t, func(file, text string) {
		pkg := path.Dir(file)
		isTest := strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "test/") || pkg == "store/storetest"
		if isTest || pkg == apply {
			return
		}
		for _, m := range constant.FindAllStringSubmatch(text, -1) {
			if !isOld[m[1]] || graph.shortestChain(apply, map[string]bool{pkg: true}) != nil {
				continue
			}
			delete(unused, file)
			if oldVersionsOutsideTheApply[file] == "" {
				t.Errorf("%s names %s, which every cluster that accepts changes has reached: delete the gate", file, m[0])
			}
		}
	})
	for file := range unused {
		t.Errorf("%s names no old version: remove it from oldVersionsOutsideTheApply", file)
	}
}
