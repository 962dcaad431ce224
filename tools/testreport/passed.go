package main

import "strings"

// passedWhole returns a line with the id of each test that passed, and that skipped no subtest. The
// quick tests run before anything is installed, so the tiers must repeat whatever skipped itself.
func passedWhole(results []event) string {
	isPartial := map[string]bool{}
	for _, e := range results {
		e.Test, _, _ = strings.Cut(e.Test, "/")
		isPartial[e.id()] = isPartial[e.id()] || e.Action != "pass"
	}
	var text strings.Builder
	for _, e := range results {
		isTest := e.Test != "" && !strings.Contains(e.Test, "/")
		if isTest && !isPartial[e.id()] {
			text.WriteString(e.id() + "\n")
		}
	}
	return text.String()
}

// passedTests has the ids of the tests that passed whole in a run of the quick tests.
type passedTests map[string]bool

func (p passedTests) parse(text string) error {
	for _, words := range rows(text) {
		p[strings.Join(words, " ")] = true
	}
	return nil
}

// covers reports whether the test's tier would only repeat the quick run. The other modes add the
// race detector, to the test or to its daemons.
func (p passedTests) covers(t test) bool {
	return p[t.id()] && (t.mode.name == defaultMode || t.mode.name == plainMode)
}
