package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	slowTests    = 30
	slowPackages = 8 // of each tier
)

// span is the time from the start of the first of some tests to the end of the last.
type span struct{ from, to time.Time }

func (s span) with(from, to time.Time) span {
	if s.from.IsZero() || from.Before(s.from) {
		s.from = from
	}
	if to.After(s.to) {
		s.to = to
	}
	return s
}

func (s span) length() time.Duration { return s.to.Sub(s.from).Round(time.Second) }

// printTimes prints the slowest tests, and the time and slowest packages of each tier. Tiers that
// run side by side share the processors, so each takes longer than it would alone.
func (r *report) printTimes(total time.Duration) {
	slowest := slices.SortedFunc(maps.Values(r.ended), slowerFirst)
	for _, e := range slowest[:min(len(slowest), slowTests)] {
		fmt.Fprintf(r.out, "slow  %s  %.1fs\n", e.id(), e.Elapsed)
	}
	for _, tier := range tiers {
		var whole span
		packages := map[string]span{}
		for _, t := range r.planned {
			if e, ok := r.ended[t.id()]; ok && t.tier.name == tier {
				name := fmt.Sprintf("%s (%s)", t.pkg, batchName(t.mode.name, t.turn.name))
				whole, packages[name] = whole.with(r.began[t.id()], e.Time), packages[name].with(r.began[t.id()], e.Time)
			}
		}
		if len(packages) == 0 {
			continue
		}
		fmt.Fprintf(r.out, "time  tier %s  %s", tier, whole.length())
		names := slices.SortedFunc(maps.Keys(packages), func(a, b string) int {
			return cmp.Or(cmp.Compare(packages[b].length(), packages[a].length()), cmp.Compare(a, b))
		})
		for _, name := range names[:min(len(names), slowPackages)] {
			fmt.Fprintf(r.out, "%s%s  %s", saidIndent, name, packages[name].length())
		}
		fmt.Fprintln(r.out)
	}
	fmt.Fprintf(r.out, "time  the whole run  %s\n", total.Round(time.Second))
}

func slowerFirst(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) }

// saveDurations writes a line for each package, test and subtest, the slowest first. A line has the
// seconds, the time of the end, the result and the name.
func (r *report) saveDurations(file string) error {
	var s strings.Builder
	for _, e := range slices.SortedStableFunc(slices.Values(r.results), slowerFirst) {
		fmt.Fprintf(&s, "%7.2f %s %s %s\n", e.Elapsed, e.Time.Format(time.TimeOnly), e.Action, strings.TrimSpace(e.id()))
	}
	return save(file, s.String())
}

func save(file, text string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, []byte(text), 0o644)
}
