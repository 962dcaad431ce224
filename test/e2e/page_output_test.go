package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// varyingKinds has a pattern for each kind of text that differs from run to run. Where a page shows
// such a text, the output may have any text of the same kind.
var varyingKinds = []string{
	`\b[0-9a-f]{64}\b`, `\b[0-9a-f]{16}\b`, `\b[0-9a-z]{25}\b`, `\b[0-9a-z]{12}\b`, `whose ID is [0-9a-z]{10}`,
	`\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\dZ?)?`,
	`\b(?i:\d+|less than a|about an?) (?:second|minute|hour|day|week|month|year)s?\b`,
	`\b\d+\.\d+\.\d+\.\d+(?::\d{5})?`,
	`\b(?:Leader|Reachable)\b`,
	// The scheduler chooses the slots and the nodes of these tasks.
	`\bweb\.\d w[123]`,
}

var pageVarying = regexp.MustCompile("(" + strings.Join(varyingKinds, ")|(") + ")")

// matchOutput reports whether a command has printed what a page shows. It ignores empty lines and
// the number of spaces. "…" stands for any part of a line, and alone on a line for any number of
// lines. A page that shows nothing accepts any output. actual maps each varying text of the page to
// the printed one.
func matchOutput(shown, printed string) (actual map[string]string, same bool) {
	if shown = tidyOutput(shown); shown == "" {
		return nil, true
	}
	var texts []string
	pattern := pageVarying.ReplaceAllStringFunc(shown, func(text string) string {
		if strings.Trim(text, "abcdefghijklmnopqrstuvwxyz") == "" {
			return text // This is a word that has the length of an ID.
		}
		texts = append(texts, text)
		kind := slices.Index(pageVarying.FindStringSubmatch(text)[1:], text)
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

// hasLines is like matchOutput, but accepts any order, and further lines.
func hasLines(shown, printed string) bool {
	return !slices.ContainsFunc(strings.Split(shown, "\n"), func(line string) bool {
		_, found := matchOutput("…\n"+line+"\n…", printed)
		return !found
	})
}

// progress matches the lines that wardenctl draws at a terminal while it waits.
var progress = regexp.MustCompile(`(?s)(\x1b\[\d+A)?\x1b\[J\x1b\[\?7l.*?\x1b\[\?7h`)

func tidyOutput(text string) (tidy string) {
	for line := range strings.Lines(progress.ReplaceAllString(text, "")) {
		if words := strings.Fields(line); len(words) > 0 {
			tidy += strings.Join(words, " ") + "\n"
		}
	}
	return tidy
}

func TestMatchOutput(t *testing.T) {
	for _, c := range []struct {
		shown, printed string
		want           bool
	}{
		{"a  (b)\n\nc", "a (b)\r\nc\n", true},
		{"a", "a\nwarning", false},
		{"a\nb", "b\na", false},
		{"web 1/1", "web 1/10", false},
		{"a\n…\nd …", "a\nb\nc\nd e f", true},
		{"a …", "a b\nc", false},
		{"6wdfkl5huu0i 2 seconds ago", "abcdefghijkl About a minute ago", true},
		{"6wdfkl5huu0i", "10.0.0.1", false},
		{"certificates", "unauthorised", false},
		{"m1 Leader", "m1 Unreachable", false},
	} {
		if _, got := matchOutput(c.shown, c.printed); got != c.want {
			t.Errorf("matchOutput(%q, %q) = %t, want %t", c.shown, c.printed, got, c.want)
		}
	}
}
