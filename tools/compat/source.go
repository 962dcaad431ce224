package main

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// source holds the parsed Go files of a module's release build for Linux, without tests.
type source struct {
	fset  *token.FileSet
	files map[string][]*ast.File // by folder, "." for the root
}

func parseSource(tree fs.FS) (source, error) {
	src := source{token.NewFileSet(), map[string][]*ast.File{}}
	target := build.Default
	target.GOOS = "linux"
	target.OpenFile = func(name string) (io.ReadCloser, error) { return tree.Open(name) }
	return src, fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && outsideModule(tree, name):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		dir := path.Dir(name)
		if built, err := target.MatchFile(dir, d.Name()); !built {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(src.fset, name, text, parser.SkipObjectResolution)
		src.files[dir] = append(src.files[dir], file)
		return err
	})
}

// outsideModule reports whether a folder holds build output or another module, or is one that the
// go command ignores.
func outsideModule(tree fs.FS, dir string) bool {
	_, err := fs.Stat(tree, path.Join(dir, "go.mod"))
	name := path.Base(dir)
	return err == nil || dir == "bin" || name == "testdata" || name[0] == '.' || name[0] == '_'
}

// functions returns the functions and methods that the packages of a program in cmd declare.
func (s source) functions(program string) (all []*ast.FuncDecl) {
	for dir, files := range s.files {
		if !strings.HasPrefix(dir+"/", "cmd/"+program+"/") {
			continue
		}
		for _, file := range files {
			for _, decl := range file.Decls {
				if f, ok := decl.(*ast.FuncDecl); ok {
					all = append(all, f)
				}
			}
		}
	}
	return all
}

// literal returns the value of a string literal, or "" for any other node.
func literal(n ast.Node) string {
	if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
		s, _ := strconv.Unquote(lit.Value) // the parser has checked the literal
		return s
	}
	return ""
}
