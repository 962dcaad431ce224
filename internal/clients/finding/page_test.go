package finding_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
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
		want += "\n## " + strings.ToUpper(severity[:1]) + severity[1:] + "s\n\n| code | says or means | remedies |\n|---|---|---|\n"
		for _, k := range finding.Kinds() {
			if k.Severity == severity {
				want += row(k)
			}
		}
	}
	if *update {
		err = os.WriteFile(path, []byte(want), 0o644)
	}
	if err != nil || !*update && string(got) != want {
		t.Errorf("%s differs from the kinds (%v): run make generate", path, err)
	}
}

func row(k *finding.Kind) string {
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
	var remedies []string
	for _, r := range k.Remedies {
		command, _ := r.Fill(nil)
		remedies = append(remedies, r.Text+r.Where()+": `"+command+"`")
	}
	return fmt.Sprintf("| %s | %s | %s |\n",
		strings.Join(head, "<br>"), cmp.Or(k.Means, os.Expand(k.Text, strings.ToUpper)), strings.Join(remedies, "<br>"))
}
