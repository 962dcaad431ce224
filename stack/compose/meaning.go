package compose

import (
	"slices"
	"strconv"
	"strings"
)

// This file chooses between the docker command's meaning of the files and the specification's.

// composeHint tells how to get the meaning of the Compose specification.
const composeHint = "to read the file as the Compose specification says, add the top-level key name"

// chooseMeaning sets l.compose and l.impliedBy from the files of the options.
func (l *loader) chooseMeaning(roots []*node) {
	if l.compose = slices.ContainsFunc(roots, func(root *node) bool { return root.get("name") != nil }); l.compose {
		return
	}
	for _, root := range roots {
		if n := needsCompose(root); n != nil {
			what := n.path()
			if n.reset || n.override {
				what = strings.TrimSuffix("the tag on "+what, " on ")
			}
			l.compose, l.impliedBy = true, what+" ("+n.place()+")"
			return
		}
	}
}

// differs warns that n has an effect that it would not have with the docker command. One new key
// could otherwise change unrelated values of a running stack unnoticed. Files with the key name
// have asked for the specification's meaning, and get no warning.
func (l *loader) differs(n *node, effect string) {
	if l.impliedBy != "" {
		l.warn(n, "unlike in docker stack deploy, "+effect+", because "+l.impliedBy+" gives all files the meaning of the Compose specification",
			"if you want that meaning, add the top-level key name")
	}
}

// mergeDiffers is like differs for a merge. It ignores the merges of include and extends, which the
// docker command does not have.
func (l *loader) mergeDiffers(n *node, effect string, earlier *node) {
	if l.mergingFiles {
		l.differs(n, effect+" "+earlier.place())
	}
}

// needsCompose returns a version, a key or a tag of a file that only the Compose specification
// defines, or nil.
func needsCompose(root *node) *node {
	if v := root.get("version"); v != nil && !strings.Contains(v.written, "$") {
		if _, ok := dockerMinor(v.written); !ok {
			return v
		}
	}
	for _, service := range root.get("services").entries() {
		if n := service.get("depends_on"); n != nil && n.kind == mapNode {
			return n
		}
	}
	return composeKey(fileShape(), root)
}

func composeKey(s *shape, n *node) *node {
	if s == nil {
		return nil
	}
	if s.composeOnly || n.reset || n.override {
		return n
	}
	for key, v := range n.entries() {
		if found := composeKey(s.child(key), v); found != nil {
			return found
		}
	}
	for _, item := range n.items {
		if found := composeKey(s.each, item); found != nil {
			return found
		}
	}
	return nil
}

// dockerMinor returns the N of a version 3.N that the docker command knows.
func dockerMinor(version string) (int, bool) {
	const newest = 13
	if version == "3" || version == "" {
		return newest, true
	}
	rest, ok := strings.CutPrefix(version, "3.")
	minor, err := strconv.Atoi(rest)
	return minor, ok && err == nil && minor >= 0 && minor <= newest
}
