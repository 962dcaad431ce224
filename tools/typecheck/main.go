// Command typecheck checks the types of a package and of all its imports, for other systems.
//
//	typecheck PACKAGE SYSTEM/ARCHITECTURE...
//
// `go build` and `go vet` would compile every import for each system, which takes minutes.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: typecheck PACKAGE SYSTEM/ARCHITECTURE...")
		os.Exit(2)
	}
	for _, target := range os.Args[2:] {
		if err := check(os.Args[1], target); err != nil {
			fmt.Fprintf(os.Stderr, "typecheck: %s does not compile for %s:\n%v\n", os.Args[1], target, err)
			os.Exit(1)
		}
	}
}

// check returns all errors of the package and its imports, for a target such as "darwin/arm64".
func check(pkg, target string) error {
	system, architecture, _ := strings.Cut(target, "/")
	loaded, err := packages.Load(&packages.Config{
		// With NeedDeps, the types come from the source and not from the compiler.
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedSyntax | packages.NeedTypes,
		Env:  append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+architecture),
	}, pkg)
	errs := []error{err}
	for p := range packages.Postorder(loaded) {
		for _, err := range p.Errors {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
