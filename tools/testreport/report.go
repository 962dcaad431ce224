package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// report turns the events of `go test -json` into text. It returns true if at least one test
// passed, none failed, and every skip is allowed.
func report(in io.Reader, out io.Writer, allowed skipList) bool {
	var passed, failed, skipped int
	var skips, fails []string
	var slow []event
	output := map[string][]string{}
	s := bufio.NewScanner(in)
	s.Buffer(nil, 16<<20)
	for s.Scan() {
		var e event
		// A line that is not an event is a build error or output of the go command itself.
		if json.Unmarshal(s.Bytes(), &e) != nil || e.Action == "" {
			fmt.Fprintln(out, s.Text())
			continue
		}
		id := e.Package + " " + e.Test
		switch e.Action {
		case "output", "build-output":
			output[id] = append(output[id], e.Output)
			if e.Action == "build-output" {
				fmt.Fprint(out, e.Output)
			}
		case "pass", "fail", "skip":
			if e.Test == "" {
				if e.Action != "skip" {
					fmt.Fprintf(out, "%-4s  %s  %.1fs\n", e.Action, e.Package, e.Elapsed)
				}
				if e.Action == "fail" {
					failed++
					fails = append(fails, id+said(output[id]))
					fmt.Fprint(out, strings.Join(output[id], ""))
					// Report the tests that were still running when the test binary exited. Their
					// output holds the stack trace.
					for _, test := range slices.Sorted(maps.Keys(output)) {
						if strings.HasPrefix(test, id) && test != id {
							fails = append(fails, test+" (never ended)"+said(output[test]))
							fmt.Fprintf(out, "FAIL  %s never ended\n%s", test, strings.Join(output[test], ""))
							delete(output, test)
						}
					}
				}
				continue
			}
			if !strings.Contains(e.Test, "/") {
				slow = append(slow, e)
			}
			switch e.Action {
			case "pass":
				passed++
			case "fail":
				failed++
				fails = append(fails, id+said(output[id]))
				fmt.Fprintf(out, "FAIL  %s\n%s", id, strings.Join(output[id], ""))
			case "skip":
				if why := reason(output[id]); allowed.allows(e.Package, e.Test, why) {
					skipped++
					skips = append(skips, id+saidIndent+why)
				} else {
					failed++
					fails = append(fails, id+" skipped itself, and test/skips.txt does not allow this reason"+saidIndent+why)
				}
			}
			delete(output, id)
		}
	}
	if err := s.Err(); err != nil {
		fmt.Fprintln(out, "testreport:", err)
		failed++
	}
	slices.SortFunc(slow, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	for _, e := range slow[:min(len(slow), slowest)] {
		fmt.Fprintf(out, "slow  %s %s  %.1fs\n", e.Package, e.Test, e.Elapsed)
	}
	for _, k := range skips {
		fmt.Fprintln(out, "skip  "+k)
	}
	for _, k := range fails {
		fmt.Fprintln(out, "fail  "+k)
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", passed, failed, skipped)
	return failed == 0 && passed > 0
}

const (
	slowest    = 20 // number of slow tests to list, including subtests
	saidFirst  = 3  // first messages of a failed test, which show its setup
	saidLast   = 12 // last messages, which show why it failed
	saidBelow  = 3  // lines of a message after its first
	saidBytes  = 300
	saidIndent = "\n      "
)

// where matches the start of a test's message, a race report or a panic.
var where = regexp.MustCompile(`^\s*(\S+\.go:\d+: |WARNING: DATA RACE|panic: |fatal error: )`)

// said returns the first and last messages of a test, one per line. It also keeps the end of a
// multi-line message, because a failed program prints its reason there.
func said(lines []string) string {
	var all [][]string // the lines of each message
	for _, l := range lines {
		switch text := strings.TrimSpace(l); {
		case where.MatchString(l):
			all = append(all, []string{text})
		case len(all) > 0 && text != "" && !strings.HasPrefix(text, "---") && !strings.HasPrefix(text, "==="):
			all[len(all)-1] = append(all[len(all)-1], text)
		}
	}
	var s strings.Builder
	for i, message := range all {
		if left := len(all) - saidFirst - saidLast; left > 0 && i >= saidFirst && i < saidFirst+left {
			if i == saidFirst {
				fmt.Fprintf(&s, "%s… %d more …", saidIndent, left)
			}
			continue
		}
		s.WriteString(saidIndent + cut(message[0]))
		for _, l := range message[max(1, len(message)-saidBelow):] {
			s.WriteString(saidIndent + "  " + cut(l))
		}
	}
	return s.String()
}

// cut truncates a line to saidBytes.
func cut(l string) string { return l[:min(len(l), saidBytes)] }

// reason returns the last message of a skipped test.
func reason(lines []string) string {
	for i := len(lines) - 1; i >= 0; i-- {
		l := strings.TrimSpace(lines[i])
		if l != "" && !strings.HasPrefix(l, "---") && !strings.HasPrefix(l, "===") {
			return l
		}
	}
	return "gave no reason"
}
