// Package shown compares the output of a command with what a page of the manual shows.
package shown

import (
	"regexp"
	"slices"
	"strings"
)

// varyingKinds has a pattern for each kind of text that differs from run to run. Where a page shows
// such a text, the output may have any text of the same kind.
var varyingKinds = []string{
	`WDNKEY-1-[0-9a-z-]+`,
	`\b[0-9a-f]{64}\b`, `\b[0-9a-f]{16}\b`, `\b[0-9a-z]{25}\b`, `\b[0-9a-z]{12}\b`, `whose ID is [0-9a-z]{10}`,
	`\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\dZ?)?`,
	`\b(?i:\d+|less than a|about an?) (?:second|minute|hour|day|week|month|year)s?\b`,
	`\b\d+\.\d+\.\d+\.\d+(?::\d{5})?`,
	`\b(?:Leader|Reachable)\b`,
	// The scheduler chooses the slots and the nodes of these tasks.
	`\bweb\.\d w[123]`,
}

var varying = regexp.MustCompile("(" + strings.Join(varyingKinds, ")|(") + ")")

// Match reports whether a command has printed what a page shows. It ignores empty lines and
// the number of spaces. "…" stands for any part of a line, and alone on a line for any number of
// lines. A page that shows nothing accepts any output. actual maps each varying text of the page to
// the printed one.
func Match(shown, printed string) (actual map[string]string, same bool) {
	if shown = tidyOutput(shown); shown == "" {
		return nil, true
	}
	var texts []string
	pattern := varying.ReplaceAllStringFunc(shown, func(text string) string {
		if strings.Trim(text, "abcdefghijklmnopqrstuvwxyz") == "" {
			return text // This is a word that has the length of an ID.
		}
		texts = append(texts, text)
		kind := slices.Index(varying.FindStringSubmatch(text)[1:], text)
		return `\E(` + varyingKinds[kind] + `)\Q`
	})
	pattern = regexp.MustCompile(`(?m)^…\n`).ReplaceAllLiteralString(pattern, `\E(?:.*\n)*\Q`)
	pattern = strings.ReplaceAll(pattern, "…", `\E.*\Q`)
	found := regexp.MustCompile(`^\Q` + pattern + `\E$`).FindStringSubmatch(tidyOutput(printed))
	if found == nil {
		return nil, false
	}
	actual = map[string]string{}
	for i, text := range texts {
		actual[text] = found[i+1]
	}
	return actual, true
}

// HasLines is like Match, but accepts any order, and further lines.
func HasLines(shown, printed string) bool {
	return !slices.ContainsFunc(strings.Split(shown, "\n"), func(line string) bool {
		_, found := Match("…\n"+line+"\n…", printed)
		return !found
	})
}

// progress matches the lines that wardenctl draws at a terminal while it waits, and the
// sequences with which a question has pastes marked.
var progress = regexp.MustCompile(`(?s)(\x1b\[\d+A)?\x1b\[J\x1b\[\?7l.*?\x1b\[\?7h|\x1b\[\?2004[hl]`)

func tidyOutput(text string) (tidy string) {
	for line := range strings.Lines(progress.ReplaceAllString(text, "")) {
		if words := strings.Fields(line); len(words) > 0 {
			tidy += strings.Join(words, " ") + "\n"
		}
	}
	return tidy
}
