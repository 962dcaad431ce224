package main

import (
	"fmt"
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
			`{"Action":"pass","Package":"p","Test":"B","Elapsed":9}`, true, "slow  p B  9.0s\nslow  p A  1.0s\n3 passed"},
		{"", false, "0 passed"},
	} {
		var out strings.Builder
		if got := report(strings.NewReader(c.events), &out, nil); got != c.want || !strings.Contains(out.String(), c.says) {
			t.Errorf("report(%s) = %v\n%s\nwant %v, %q", c.events, got, out.String(), c.want, c.says)
		}
	}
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
		got := report(strings.NewReader(events), &out, allowed)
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
