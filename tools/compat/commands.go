package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// probe is the source of printCommands, which readCommands compiles into each program.
//
//go:embed testdata/probe.go
var probe []byte

// execute matches the call with which a program hands control to its root command.
var execute = regexp.MustCompile(`(\w+)(\.ExecuteContextC?\()`)

// readCommands returns the commands and flags, hidden ones included, of the programs in root/cmd.
func readCommands(root string) (facts, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	mains, err := filepath.Glob(filepath.Join(root, "cmd", "*", "main.go"))
	if err != nil {
		return nil, err
	}
	found := facts{}
	for _, main := range mains {
		out, err := runProbe(main)
		if err != nil {
			return nil, fmt.Errorf("listing the commands of %s: %w", main, err)
		}
		maps.Copy(found, parseFacts(string(out)))
	}
	return found, nil
}

// runProbe runs the program whose main file is main, changed so that it prints its commands instead
// of executing one. The change is a build overlay and leaves the source tree alone.
func runProbe(main string) ([]byte, error) {
	text, err := os.ReadFile(main)
	if err != nil {
		return nil, err
	}
	if !execute.Match(text) {
		return nil, fmt.Errorf("nothing in the file matches %s", execute)
	}
	tmp, err := os.MkdirTemp("", "compat-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(tmp)
	dir := filepath.Dir(main)
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		main:                                  filepath.Join(tmp, "main.go"),
		filepath.Join(dir, "compat_probe.go"): filepath.Join(tmp, "probe.go"),
	}})
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{"main.go": execute.ReplaceAll(text, []byte("printCommands($1)$2")), "probe.go": probe, "overlay.json": overlay}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(tmp, name), content, 0o600); err != nil {
			return nil, err
		}
	}
	return output(dir, "go", "run", "-trimpath", "-overlay", filepath.Join(tmp, "overlay.json"), ".")
}

var variableName = regexp.MustCompile(`^[A-Z][A-Z0-9_]+$`)

// readVariables returns the environment variables that the programs in cmd read: the upper-case
// string literals of each function that calls os.Getenv or os.LookupEnv. The daemon derives a
// variable from each flag of `warden run`. Those variables appear as their prefix, "WARDEN_".
func readVariables(src source) facts {
	found := facts{}
	for dir := range src.files {
		program, ok := strings.CutPrefix(dir, "cmd/")
		if !ok || strings.Contains(program, "/") {
			continue
		}
		for _, f := range src.functions(program) {
			names, reads := facts{}, false
			for n := range ast.Preorder(f) {
				if call, ok := n.(*ast.CallExpr); ok {
					callee := types.ExprString(call.Fun)
					reads = reads || callee == "os.Getenv" || callee == "os.LookupEnv"
				} else if variableName.MatchString(literal(n)) {
					names["variable "+program+" "+literal(n)] = ""
				}
			}
			if reads {
				maps.Copy(found, names)
			}
		}
	}
	return found
}
