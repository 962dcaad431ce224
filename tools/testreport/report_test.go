package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestReport checks that a failed test and an empty run fail the run, and that the report names the
// slowest tests without their subtests.
func TestReport(t *testing.T) {
	for _, c := range []struct {
		events string
		want   bool
		says   string
	}{
		{`{"Action":"pass","Package":"p","Test":"A"}` + "\n" + `{"Action":"pass","Package":"p"}`, true, "1 passed, 0 failed, 0 skipped"},
		{`{"Action":"output","Package":"p","Test":"A","Output":"why\n"}` + "\n" + `{"Action":"fail","Package":"p","Test":"A"}`, false, "FAIL  p A\nwhy\n"},
		{`{"Action":"output","Package":"p","Test":"A","Output":"    a_test.go:3: why\n"}` + "\n" + `{"Action":"output","Package":"p","Test":"A","Output":"a line of a log\n"}` +
			"\n" + `{"Action":"fail","Package":"p","Test":"A"}`, false, "fail  p A\n      a_test.go:3: why\n        a line of a log\n0 passed, 1 failed"},
		{`{"Action":"output","Package":"p","Output":"leaktest: left\n"}` + "\n" + `{"Action":"pass","Package":"p","Test":"A"}` + "\n" + `{"Action":"fail","Package":"p"}`, false, "leaktest: left\n"},
		{`{"Action":"pass","Package":"p","Test":"A","Elapsed":1}` + "\n" + `{"Action":"pass","Package":"p","Test":"B/part","Elapsed":8}` + "\n" +
			`{"Action":"pass","Package":"p","Test":"B","Elapsed":9}`, true, "slow  p B  9.0s\nslow  p A  1.0s\ntime "},
		{"", false, "0 passed"},
	} {
		var out strings.Builder
		if got := (&report{out: &out}).read(strings.NewReader(c.events)); got != c.want || !strings.Contains(out.String(), c.says) {
			t.Errorf("report(%s) = %v\n%s\nwant %v, %q", c.events, got, out.String(), c.want, c.says)
		}
	}
}

// TestAFailureSparesAnotherProgramOfItsPackage lets one program crash while a second one runs.
func TestAFailureSparesAnotherProgramOfItsPackage(t *testing.T) {
	var events, out strings.Builder
	for _, c := range [][2]string{
		{"first", `{"Action":"output","Package":"p","Test":"A","Output":"panic: A\n"}`},
		{"second", `{"Action":"output","Package":"p","Test":"B","Output":"B goes on\n"}`},
		{"first", `{"Action":"fail","Package":"p"}`},
		{"second", `{"Action":"pass","Package":"p","Test":"B"}`},
	} {
		if err := (command{name: c[0], argv: []string{"printf", "%s", c[1]}}).run(nil, &events); err != nil {
			t.Fatal(err)
		}
	}
	(&report{out: &out}).read(strings.NewReader(events.String()))
	wantIn(t, out.String(), "FAIL  p A never ended\npanic: A\n", "1 passed, 2 failed")
}

// TestSkips checks that a skip passes only if the list has its package, its name and its reason.
func TestSkips(t *testing.T) {
	allowed, err := parseSkips("\ufeff# A comment.\r\n\r\np  A|B/.*  runs in a guest\r\n")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		pkg, test, reason string
		want              bool
	}{
		{"p", "A", "a_test.go:3: runs in a guest", true},
		{"p", "B/part", "runs in a guest", true},
		{"p", "A", "needs root", false},
		{"p", "A", "", false},
		{"p", "AB", "runs in a guest", false},
		{"q", "A", "runs in a guest", false},
	} {
		events := fmt.Sprintf(`{"Action":"pass","Package":"p","Test":"C"}
{"Action":"output","Package":%[1]q,"Test":%[2]q,"Output":%[3]q}
{"Action":"skip","Package":%[1]q,"Test":%[2]q}`, c.pkg, c.test, c.reason)
		var out strings.Builder
		got := (&report{out: &out, allowed: allowed}).read(strings.NewReader(events))
		if got != c.want || !strings.Contains(out.String(), c.pkg+" "+c.test) || !strings.Contains(out.String(), c.reason) {
			t.Errorf("report(%s) = %v\n%s\nwant %v, with the test and its reason", events, got, out.String(), c.want)
		}
	}
	for _, text := range []string{"p A", "p A( a reason"} {
		if _, err := parseSkips(text); err == nil {
			t.Errorf("parseSkips(%q) = nil, want an error", text)
		}
	}
}

// TestTiersAreTimed checks the time of a tier and of its packages, and that a planned test without
// a result fails the run.
func TestTiersAreTimed(t *testing.T) {
	var events strings.Builder
	var planned []test
	for _, c := range []struct {
		tier, pkg, name string
		from, to        int
	}{{"base", "p", "A", 1, 3}, {"engine", "p", "B", 2, 9}, {"engine", "q", "A", 20, 30}, {"engine", "q", "B", 10, 15}} {
		planned = append(planned, test{pkg: c.pkg, name: c.name, tier: label{name: c.tier}, mode: label{name: "units"}})
		const event = `{"Time":"2026-01-01T00:00:%02dZ","Action":%q,"Package":%q,"Test":%q}` + "\n"
		fmt.Fprintf(&events, event+event, c.from, "run", c.pkg, c.name, c.to, "pass", c.pkg, c.name)
	}
	var out strings.Builder
	r := report{out: &out, planned: append(planned, test{pkg: "p", name: "C"})}
	if r.read(strings.NewReader(events.String())) {
		t.Error("read() = true, want false, because p C did not run")
	}
	wantIn(t, out.String(), "fail  p did not run C\n",
		"time  tier base  2s\n      p (units)  2s\ntime  tier engine  28s\n      q (units)  20s\n      p (units)  7s\n")
}

// TestExcerptHasTheLogs checks that the logs of many daemons do not crowd out the failure.
func TestExcerptHasTheLogs(t *testing.T) {
	lines := slices.Repeat([]string{"    a_test.go:1: setup\n"}, 9)
	lines = append(lines, "    a_test.go:2: the reason\n")
	for host := range 20 {
		lines = append(lines, fmt.Sprintf("    log.go:3: log of m%d:\n", host))
		for i := range 60 {
			lines = append(lines, fmt.Sprintf("        m%d line %d\n", host, i))
		}
	}
	wantIn(t, said(lines), "log of m0:\n        m0 line 45\n", "m19 line 59\n", "the reason")
}

func wantIn(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("the output is\n%s\nwant %q in it", got, want)
		}
	}
}
