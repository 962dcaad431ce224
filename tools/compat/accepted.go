package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// accepted holds the entries of accepted.txt. An entry is a line as the check prints it, in which
// "…" stands for any text.
type accepted []string

// parseAccepted reads paragraphs that consist of a reason, as comment lines, and then entries.
func parseAccepted(text string) (entries accepted, err error) {
	hasReason := false
	for line := range strings.Lines(text) {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
			hasReason = line != ""
		case !hasReason:
			return nil, fmt.Errorf("the entry %q has no reason; begin its paragraph with a comment", line)
		default:
			entries = append(entries, line)
		}
	}
	return entries, nil
}

// judge returns a complaint for each difference that no entry matches, and for each entry that
// matches no difference.
func (a accepted) judge(differences []string) (complaints []string) {
	open := slices.Clone(differences)
	for _, entry := range a {
		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(entry), "…", ".*") + "$")
		if !slices.ContainsFunc(differences, pattern.MatchString) {
			complaints = append(complaints, "accepted, but not a difference: "+entry)
		}
		open = slices.DeleteFunc(open, pattern.MatchString)
	}
	return append(open, complaints...)
}
