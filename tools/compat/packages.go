package main

import (
	"cmp"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// module is the import path of the repository's root.
const module = "warden"

// packages holds the importable packages of one version, by import path.
type packages map[string]*types.Package

// readPackages type-checks the declarations of all importable packages. It skips function bodies.
func readPackages(src source, deps *dependencies) (packages, error) {
	if err := deps.locate(src); err != nil {
		return nil, err
	}
	l := loader{src, deps, packages{}, nil}
	importable := packages{}
	for dir, files := range src.files {
		if files[0].Name.Name != "main" && !slices.Contains(strings.Split(dir, "/"), "internal") {
			name := path.Join(module, dir)
			importable[name], _ = l.Import(name) // errors are collected in l.err
		}
	}
	return importable, l.err
}

// A loader imports the module's own packages from source, and all others from dependencies.
type loader struct {
	src    source
	deps   *dependencies
	loaded packages
	err    error // the first type error
}

func (l *loader) Import(name string) (*types.Package, error) {
	dir, own := folderOf(name)
	if !own {
		p, err := l.deps.Import(name)
		if err != nil {
			// The type checker needs the name of a missing package: go-memdb is package memdb.
			p = types.NewPackage(name, strings.TrimPrefix(path.Base(name), "go-"))
		}
		return p, err
	}
	if l.loaded[name] == nil {
		config := types.Config{Importer: l, IgnoreFuncBodies: true, Error: func(err error) {
			// A release may import a module that go.mod has since dropped. If an exported name
			// uses a type of that module, the comparison reports the name as changed.
			if !strings.Contains(err.Error(), "could not import") {
				l.err = cmp.Or(l.err, err)
			}
		}}
		l.loaded[name], _ = config.Check(withoutWing(name), l.src.fset, l.src.files[dir], nil)
		for other := range l.loaded {
			if other != name && withoutWing(other) == withoutWing(name) {
				l.err = cmp.Or(l.err, fmt.Errorf("cannot tell the packages %s and %s apart: rename one", other, name))
			}
		}
	}
	return l.loaded[name], nil
}

// withoutWing turns the import path of internal/WING/NAME into that of internal/NAME. Released
// signatures use types of such packages. No caller can spell their paths, so a move between wings
// breaks nothing.
func withoutWing(name string) string {
	if inWing, _ := path.Match(module+"/internal/*/*", name); inWing {
		return path.Join(module, "internal", path.Base(name))
	}
	return name
}

// folderOf returns the folder of an import path, and whether the path belongs to the module.
func folderOf(name string) (dir string, own bool) {
	rest, own := strings.CutPrefix(name+"/", module+"/")
	return path.Clean(rest), own
}

// dependencies imports the standard library and other modules from Go's build cache. All releases
// get the versions that the working tree uses, so that nothing else has to be compiled.
type dependencies struct {
	types.Importer
	exports map[string]string // the file of export data for each import path
}

func newDependencies() *dependencies {
	d := &dependencies{exports: map[string]string{}}
	d.Importer = importer.ForCompiler(token.NewFileSet(), "gc", func(name string) (io.ReadCloser, error) {
		return os.Open(d.exports[name])
	})
	return d
}

// locate asks the go command for the export data of the packages that src imports.
func (d *dependencies) locate(src source) error {
	missing := map[string]bool{}
	for _, file := range slices.Concat(slices.Collect(maps.Values(src.files))...) {
		for _, spec := range file.Imports {
			name := literal(spec.Path)
			_, own := folderOf(name)
			if _, known := d.exports[name]; !own && !known {
				missing[name] = true
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	out, err := output(".", "go", slices.AppendSeq([]string{"list", "-e", "-export", "-f", "{{.ImportPath}}: {{.Export}}"}, maps.Keys(missing))...)
	maps.Copy(d.exports, parseFacts(string(out)))
	return err
}

// breaks returns the changes that apidiff calls incompatible.
func (p packages) breaks(today packages) (lines []string) {
	defer p.undoMoves(today)()
	for _, name := range slices.Sorted(maps.Keys(p)) {
		if today[name] == nil {
			lines = append(lines, fmt.Sprintf("package %s: removed", name))
			continue
		}
		for _, change := range apidiff.Changes(p[name], today[name]).Changes {
			if !change.Compatible {
				lines = append(lines, fmt.Sprintf("go %s %s", name, change.Message))
			}
		}
	}
	return lines
}

// undoMoves gives each type that has moved to another package, and has left an alias behind, its
// released name again. Such a move breaks no caller, but apidiff would report every use of the type
// as changed and would not compare the type's fields and methods. The returned function restores
// today's names.
func (p packages) undoMoves(today packages) (restore func()) {
	saved := map[*types.TypeName]types.TypeName{}
	for name, released := range p {
		home := today[name]
		if home == nil {
			continue
		}
		for _, id := range released.Scope().Names() {
			before, _ := released.Scope().Lookup(id).(*types.TypeName)
			after, _ := home.Scope().Lookup(id).(*types.TypeName)
			if before == nil || before.IsAlias() || after == nil || !after.IsAlias() {
				continue
			}
			target, ok := types.Unalias(after.Type()).(*types.Named)
			if !ok || target.Obj().Pkg() == nil || target.Obj().Pkg() == home {
				continue
			}
			moved := target.Obj()
			if _, done := saved[moved]; !done {
				saved[moved] = *moved
				*moved = *types.NewTypeName(moved.Pos(), home, id, moved.Type())
			}
		}
	}
	return func() {
		for moved, original := range saved {
			*moved = original
		}
	}
}
