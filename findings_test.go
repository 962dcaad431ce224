package warden_test

import (
	"fmt"
	"go/ast"
	"os"
	"regexp"
	"strings"
	"testing"

	"warden/internal/clients/finding"
)

// TestFindingsGetTheirArguments does for the texts of findings what `go vet` does for formats. It
// also fails for a kind that nothing finds.
func TestFindingsGetTheirArguments(t *testing.T) {
	byCode := map[string]*finding.Kind{}
	for _, k := range finding.Kinds() {
		byCode[k.Code] = k
	}
	wants, unused := map[string]int{}, map[string]bool{} // by the name of the kind's variable
	declaration := regexp.MustCompile(`(\w+) += declare\(\w+, "([a-z0-9-]+)"`)
	sources(t, func(path, text string) {
		if !strings.HasPrefix(path, "internal/clients/finding/") {
			return
		}
		for _, m := range declaration.FindAllStringSubmatch(text, -1) {
			names := map[string]bool{}
			k := byCode[m[2]]
			os.Expand(strings.Join([]string{k.Text, k.Detail, k.Hint, k.Advice}, " "), func(name string) string { names[name] = true; return "" })
			if names["Host"] { // One argument fills both.
				delete(names, finding.Node)
			}
			wants[m[1]], unused[m[1]] = len(names)+len(k.Takes), !strings.HasPrefix(m[1], "Other")
		}
	})
	if len(wants) != len(byCode) {
		t.Fatalf("found %d declarations, want %d", len(wants), len(byCode))
	}
	kindOf := func(n ast.Node) string {
		if s, ok := n.(*ast.SelectorExpr); ok && fmt.Sprint(s.X) == "finding" {
			return s.Sel.Name
		}
		return ""
	}
	productFiles(t, func(dir string, file *ast.File) {
		for n := range ast.Preorder(file) {
			delete(unused, kindOf(n))
			call, ok := n.(*ast.CallExpr)
			if !ok {
				continue
			}
			method, ok := call.Fun.(*ast.SelectorExpr)
			if !ok {
				continue
			}
			kind, got := kindOf(method.X), len(call.Args)
			if method.Sel.Name == "Add" && got > 0 {
				kind, got = kindOf(call.Args[0]), got-1
			}
			if want, isKind := wants[kind]; isKind && got != want {
				t.Errorf("%s gives finding.%s %d arguments, want %d", dir, kind, got, want)
			}
		}
	})
	for kind, isUnused := range unused {
		if isUnused {
			t.Errorf("nothing finds finding.%s", kind)
		}
	}
}

// TestSafeRemediesComeFirst uses the list of harmful commands in hints_test.go.
func TestSafeRemediesComeFirst(t *testing.T) {
	commands := []string{`node rm`, `--key-rm`}
	for _, h := range harms {
		commands = append(commands, h.command)
	}
	isHarmful := regexp.MustCompile(strings.Join(commands, "|")).MatchString
	for _, k := range finding.Kinds() {
		for i := 1; i < len(k.Remedies); i++ {
			if before, r := k.Remedies[i-1].Command, k.Remedies[i].Command; isHarmful(before) && !isHarmful(r) {
				t.Errorf("%s offers %q before %q", k.Code, before, r)
			}
		}
	}
}
