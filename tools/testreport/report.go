package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

type event struct {
	Time                          time.Time
	Action, Package, Test, Output string
	Elapsed                       float64
	// Command names the command that has printed the event. Two commands can test one package at
	// the same time.
	Command string
}

func (e event) id() string { return e.Package + " " + e.Test }

// running identifies the event's test or package among all that run.
func (e event) running() string { return e.Command + "\n" + e.id() }

// report turns the events of `go test -json` into text.
type report struct {
	out         io.Writer
	tmp         string // the tests' temporary folder
	planned     []test // the tests that must run
	others      []test // the tests that are not part of this run
	allowed     skipList
	cpu         *meter
	budgets     budgets // nil outside CI
	notes       string  // on the tests of the tiers that this run does not include
	mayLeaveOut bool    // whether every skip is allowed, as it is without root

	passed, skipped int
	skips, fails    []string
	// counts the skips that only mayLeaveOut allows, by package and reason
	leftOut    map[string]int
	output     map[string][]string // of the running tests and packages, by event.running
	ended      map[string]event    // the results of tests, without subtests, by id
	results    []event             // of packages, tests and subtests
	began      map[string]time.Time
	hasFailed  map[string]bool // by package
	hasCrashed bool            // whether a test binary exited in the middle of a test
}

// read prints the report. It returns true if at least one test passed, none failed, every planned
// test ran, and every skip is allowed.
func (r *report) read(in io.Reader) bool {
	r.leftOut, r.output, r.hasFailed = map[string]int{}, map[string][]string{}, map[string]bool{}
	r.began, r.ended = map[string]time.Time{}, map[string]event{}
	began := time.Now()
	s := bufio.NewScanner(in)
	s.Buffer(nil, 16<<20)
	for s.Scan() {
		var e event
		// A line that is not an event is a build error or output of the go command itself.
		if json.Unmarshal(s.Bytes(), &e) != nil || e.Action == "" {
			fmt.Fprintln(r.out, s.Text())
			continue
		}
		switch e.Action {
		case "run":
			r.began[e.id()] = e.Time
		case "build-output":
			fmt.Fprint(r.out, e.Output)
		case "output":
			r.output[e.running()] = append(r.output[e.running()], e.Output)
		case "pass", "fail", "skip":
			r.results = append(r.results, e)
			if e.Test == "" {
				r.endPackage(e)
			} else {
				r.endTest(e)
			}
			delete(r.output, e.running())
		}
	}
	if err := s.Err(); err != nil {
		r.fails = append(r.fails, "reading the output of the tests: "+err.Error())
	}
	r.failMissing()
	r.printTimes(time.Since(began))
	r.cpu.print(r.out, r.budgets)
	fmt.Fprint(r.out, r.notes)
	r.printResults()
	return len(r.fails) == 0 && r.passed > 0
}

// failMissing adds a failure for each package with planned tests that have no result.
func (r *report) failMissing() {
	missing := map[string][]string{}
	for _, t := range r.planned {
		// A package that has failed, for example in its build, is already reported.
		if _, ok := r.ended[t.id()]; !ok && !r.hasFailed[t.pkg] {
			missing[t.pkg] = append(missing[t.pkg], t.name)
		}
	}
	for _, pkg := range slices.Sorted(maps.Keys(missing)) {
		r.fails = append(r.fails, cut(pkg+" did not run "+strings.Join(missing[pkg], " ")))
	}
}

func (r *report) endPackage(e event) {
	if e.Action != "skip" {
		fmt.Fprintf(r.out, "%-4s  %s  %.1fs\n", e.Action, e.Package, e.Elapsed)
	}
	if e.Action != "fail" {
		return
	}
	r.hasFailed[e.Package] = true
	r.fails = append(r.fails, e.id()+said(r.output[e.running()]))
	fmt.Fprint(r.out, strings.Join(r.output[e.running()], ""))
	// Report the tests that were still running when the test binary exited. Their output holds the
	// stack trace.
	for _, key := range slices.Sorted(maps.Keys(r.output)) {
		if name, isOwn := strings.CutPrefix(key, e.running()); isOwn && name != "" {
			id := e.id() + name
			r.hasCrashed = true
			r.fails = append(r.fails, id+" (never ended)"+said(r.output[key]))
			fmt.Fprintf(r.out, "FAIL  %s never ended\n%s", id, strings.Join(r.output[key], ""))
			delete(r.output, key)
		}
	}
}

func (r *report) endTest(e event) {
	id, output := e.id(), r.output[e.running()]
	if !strings.Contains(e.Test, "/") {
		r.ended[id] = e
	}
	switch why := reason(output); {
	case e.Action == "pass":
		r.passed++
	case e.Action == "fail":
		r.fails = append(r.fails, id+said(output))
		fmt.Fprintf(r.out, "FAIL  %s\n%s", id, strings.Join(output, ""))
	case r.allowed.allows(e.Package, e.Test, why):
		r.skipped++
		r.skips = append(r.skips, id+saidIndent+why)
	case r.mayLeaveOut:
		r.skipped++
		r.leftOut[e.Package+": "+where.ReplaceAllString(why, "")]++
	default:
		r.fails = append(r.fails, id+" skipped itself, and "+skipsFile+" does not allow this reason"+saidIndent+why)
	}
}

func (r *report) printResults() {
	for _, k := range r.skips {
		fmt.Fprintln(r.out, "skip  "+k)
	}
	for _, k := range slices.Sorted(maps.Keys(r.leftOut)) {
		fmt.Fprintf(r.out, "left out %3d of %s\n", r.leftOut[k], k)
	}
	if len(r.leftOut) > 0 {
		fmt.Fprintln(r.out, "As root, `make test-all` installs what these tests need, and runs them.")
	}
	inTier := map[string]int{}
	for _, t := range r.others {
		inTier[t.tier.name]++
	}
	for _, tier := range tiers {
		if inTier[tier] > 0 {
			fmt.Fprintf(r.out, "left out %3d that `make test-%s` runs\n", inTier[tier], tier)
		}
	}
	if r.hasCrashed {
		fmt.Fprint(r.out, keptLogs(r.tmp))
	}
	for _, k := range r.fails {
		fmt.Fprintln(r.out, "fail  "+k)
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.passed, len(r.fails), r.skipped)
}
