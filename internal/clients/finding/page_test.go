package finding_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/internal/clients/finding"
)

var update = flag.Bool("update", false, "write the tables of the manual's page")

// TestPage compares the tables of the manual's page with the kinds. The text before the tables is
// written by hand.
func TestPage(t *testing.T) {
	const path = "../../../docs/reference/findings.md"
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want, _, _ := strings.Cut(string(got), "\n## Problems\n")
	for _, severity := range []string{finding.Problem, finding.Warning, finding.Note, finding.Difference} {
		want += "\n## " + capital(severity) + "s\n\n| code | says or means | what to do |\n|---|---|---|\n"
		for _, k := range finding.Kinds() {
			if k.Severity == severity {
				want += row(t, k)
			}
		}
	}
	want += sharedRemedies(t)
	if *update {
		err = os.WriteFile(path, []byte(want), 0o644)
	}
	if err != nil || !*update && string(got) != want {
		t.Errorf("%s differs from the kinds (%v): run make generate", path, err)
	}
}

func row(t *testing.T, k *finding.Kind) string {
	head := []string{"`" + k.Code + "`"}
	mark := func(holds bool, text string) {
		if holds {
			head = append(head, text)
		}
	}
	mark(k.Alert != "", k.Alert)
	mark(k.AllZones && k.Step == 0, "all zones")
	mark(k.Hidden, "hidden")
	mark(k.Step != 0, fmt.Sprintf("step %d, `--accept %s`", k.Step, k.Check))
	return fmt.Sprintf("| %s | %s | %s |\n",
		strings.Join(head, "<br>"), cmp.Or(k.Means, os.Expand(k.Text, strings.ToUpper)), strings.Join(steps(t, k), "<br>"))
}

// steps returns the lines of a kind's last cell.
func steps(t *testing.T, k *finding.Kind) (lines []string) {
	if k.Advice != "" && !strings.Contains(k.Advice, "$") {
		lines = append(lines, k.Advice)
	}
	for _, r := range k.Remedies {
		if r.Name == "" {
			lines = append(lines, r.Sentence(nil))
		} else {
			lines = append(lines, "["+capital(r.Name)+"](#shared-remedies)")
		}
	}
	if k.Manual != "" {
		lines = append(lines, "Read [“"+headingOf(t, k)+"”](../"+k.Manual+")")
	}
	return lines
}

func capital(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// sharedRemedies returns the table of the remedies that have a name.
func sharedRemedies(t *testing.T) string {
	const unnamedMax = 3
	rows, uses := map[string]string{}, map[string]int{}
	for _, k := range finding.Kinds() {
		for _, r := range k.Remedies {
			sentence := r.Sentence(nil)
			uses[sentence]++
			switch other, isTaken := rows[r.Name]; {
			case r.Name == "" && uses[sentence] > unnamedMax:
				t.Errorf("%d kinds share %q, want a name for that remedy", uses[sentence], sentence)
			case isTaken && other != sentence:
				t.Errorf("the name %q stands for %q and for %q", r.Name, other, sentence)
			case r.Name != "":
				rows[r.Name] = sentence
			}
		}
	}
	table := "\n## Shared remedies\n\n| name | what to do |\n|---|---|\n"
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		table += "| " + capital(name) + " | " + rows[name] + " |\n"
	}
	return table
}

var (
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

// headingOf returns the heading that the kind's Manual names. Without an anchor, that is the title
// of the page.
func headingOf(t *testing.T, k *finding.Kind) string {
	page, anchor, _ := strings.Cut(k.Manual, "#")
	text, err := os.ReadFile("../../../docs/" + page)
	for _, m := range heading.FindAllStringSubmatch(string(text), -1) {
		words := punctuation.ReplaceAllString(strings.ToLower(m[1]), "")
		if anchor == "" || anchor == strings.ReplaceAll(words, " ", "-") {
			return m[1]
		}
	}
	t.Errorf("%s leads to docs/%s, which has no such heading (%v)", k.Code, k.Manual, err)
	return ""
}
