package main

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// A surface holds everything that users of one version can rely on.
type surface struct {
	tables tables
	facts  facts
}

// readSurface reads the surface of a source tree. commands holds the tree's commands and flags.
func readSurface(tree fs.FS, commands facts) (s surface, err error) {
	src, err := parseSource(tree)
	if err != nil {
		return s, err
	}
	if s.tables, err = readTables(src); err != nil {
		return s, err
	}
	if s.facts, err = readProto(tree); err != nil {
		return s, err
	}
	maps.Copy(s.facts, readVariables(src))
	maps.Copy(s.facts, readRoutes(src))
	maps.Copy(s.facts, commands)
	return s, nil
}

// breaks returns the parts of s that today has lost or changed.
func (s surface) breaks(today surface) []difference {
	return slices.Concat(s.tables.breaks(today.tables), s.facts.breaks(today.facts))
}

// facts maps a name, such as "flag wardenctl node ls --quiet", to a description that must not
// change, such as "bool". The description is empty if only the existence of the name matters.
type facts map[string]string

// String returns the facts in sorted lines, as parseFacts reads them.
func (f facts) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f)) {
		fmt.Fprintln(&b, strings.TrimSuffix(name+": "+f[name], ": "))
	}
	return b.String()
}

// parseFacts reads lines of the form "name: description" or "name". It skips comment lines.
func parseFacts(text string) facts {
	f := facts{}
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") {
			name, description, _ := strings.Cut(strings.TrimSpace(line), ": ")
			f[name] = description
		}
	}
	return f
}

func (f facts) breaks(today facts) (found []difference) {
	for _, fact := range slices.Sorted(maps.Keys(f)) {
		kind, name, _ := strings.Cut(fact, " ")
		if kind == "variable" {
			_, name, _ = strings.Cut(name, " ") // without the program
		}
		if description, ok := today[fact]; !ok {
			found = append(found, difference{name, fact + ": removed"})
		} else if description != f[fact] {
			found = append(found, difference{name, fmt.Sprintf("%s: changed from %s to %s", fact, f[fact], description)})
		}
	}
	return found
}
