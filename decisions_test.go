package warden_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// deciding lists the folders, with all below them, whose code decides about access, signatures,
// keys and the replicated state. Security teams read this code before they trust it.
var deciding = []string{
	"admission", "autolock", "ca", "clusterkeys", "door", "guard", "identity", "internal/access", "internal/keys",
	"internal/state", "join", "policy", "secrets", "shares", "store/state", "tokens",
}

// TestDecisionsArePlain forbids two forms in these folders that a reviewer has to read twice.
func TestDecisionsArePlain(t *testing.T) {
	sources(t, func(path, text string) {
		isInFolder := func(folder string) bool { return strings.HasPrefix(path, folder+"/") }
		if strings.HasSuffix(path, "_test.go") || !slices.ContainsFunc(deciding, isInFolder) {
			return
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if advice := unclear(node); advice != "" {
				t.Errorf("%s: %s", files.Position(node.Pos()), advice)
			}
		}
	})
}

func TestUnclear(t *testing.T) {
	for code, want := range map[string]bool{
		"_ = a || b && c":                 true,
		"_ = a && b || c":                 true,
		"_ = a || (b && c)":               false,
		"_ = a || b || c":                 false,
		"if c.ID = id; a {}":              true,
		"if n++; a {}":                    true,
		"if n, err = f(); a {}":           true,
		"switch key = f(); {}":            true,
		"if n, err := f(); err != nil {}": false,
		"if _, err = f(); err != nil {}":  false,
	} {
		function, err := parser.ParseExpr("func() {" + code + "}")
		if err != nil {
			t.Fatal(err)
		}
		nodes := slices.Collect(ast.Preorder(function))
		got := slices.ContainsFunc(nodes, func(n ast.Node) bool { return unclear(n) != "" })
		if got != want {
			t.Errorf("unclear(%s) = %v, want %v", code, got, want)
		}
	}
}

// unclear returns advice if the node has one of the two forms, and otherwise the empty string.
func unclear(node ast.Node) string {
	var initialiser ast.Stmt
	switch n := node.(type) {
	case *ast.BinaryExpr:
		if n.Op == token.LOR && (isConjunction(n.X) || isConjunction(n.Y)) {
			return "&& stands inside ||: name the parts of the condition"
		}
	case *ast.IfStmt:
		initialiser = n.Init
	case *ast.SwitchStmt:
		initialiser = n.Init
	}
	if initialiser != nil && changesState(initialiser) {
		return "the initialiser changes state: give that step a line of its own"
	}
	return ""
}

func isConjunction(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

// changesState reports whether a statement does more than declare variables, or set err or ok.
func changesState(s ast.Stmt) bool {
	assignment, ok := s.(*ast.AssignStmt)
	if !ok {
		return true
	}
	if assignment.Tok == token.DEFINE {
		return false
	}
	return slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool {
		name, ok := target.(*ast.Ident)
		return !ok || !slices.Contains([]string{"_", "ok", "err"}, name.Name)
	})
}
