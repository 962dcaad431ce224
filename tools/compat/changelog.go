package main

import (
	"regexp"
	"slices"
	"strings"
)

// A difference is something that the last release offered, and that today's tree has lost or
// changed.
type difference struct {
	name string // what the changelog must name to announce the difference
	text string
}

var (
	// announcement matches the first sentence of an item that announces a difference. Later
	// sentences give the upgrade step, and so name things that must stay.
	announcement = regexp.MustCompile(`(?m)^- (?:Removed|Changed): (.*?)(?:\. |$)`)
	quoted       = regexp.MustCompile("`([^`]+)`")
)

// announced returns the names that the changelog announces for the coming release.
func announced(changelog string) (names []string) {
	_, section, _ := strings.Cut(changelog, " (unreleased)\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, sentence := range announcement.FindAllStringSubmatch(section, -1) {
		for _, name := range quoted.FindAllStringSubmatch(sentence[1], -1) {
			names = append(names, name[1])
		}
	}
	return names
}

// unannounced returns the differences that the changelog does not announce.
func unannounced(differences []difference, changelog string) []difference {
	names := announced(changelog)
	return slices.DeleteFunc(slices.Clone(differences), func(d difference) bool {
		return slices.ContainsFunc(names, d.isNamedBy)
	})
}

// isNamedBy reports whether name stands for d. A command stands for its flags and subcommands too,
// and a command's flag for the same flag of its subcommands. A program's name alone stands for
// nothing else.
func (d difference) isNamedBy(name string) bool {
	if command, flag, isFlag := strings.Cut(name, " -"); isFlag {
		return strings.HasPrefix(d.name, command+" ") && strings.HasSuffix(d.name, " -"+flag)
	}
	isCommand := strings.Contains(name, " ")
	return d.name == name || (isCommand && strings.HasPrefix(d.name, name+" "))
}
