package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestNeverEnded: a test that was running when its package's program was ended is named, with all that was written then.
func TestNeverEnded(t *testing.T) {
	in := `{"Action":"run","Package":"p","Test":"TestA"}
{"Action":"output","Package":"p","Test":"TestA","Output":"panic: test timed out after 1s\n"}
{"Action":"output","Package":"p","Test":"TestA","Output":"goroutine 7 [chan receive]:\n"}
{"Action":"output","Package":"p","Output":"FAIL\tp\t1s\n"}
{"Action":"fail","Package":"p","Elapsed":1}
`
	var out strings.Builder
	if report(strings.NewReader(in), &out) {
		t.Error("the report is good")
	}
	for _, want := range []string{"FAIL  p TestA never ended\n", "goroutine 7", "fail  p TestA (never ended)"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report has no %q:\n%s", want, out.String())
		}
	}
}

// TestSaid: of a test that failed, the summary has the first messages, which say what it ran with, and the last ones, which say why it failed.
func TestSaid(t *testing.T) {
	message := func(n int) string { return fmt.Sprintf("a_test.go:%d: message %d", n, n) }
	var lines, want []string
	for n := 1; n <= saidFirst+saidLast+2; n++ {
		lines = append(lines, "    "+message(n)+"\n")
		want = append(want, message(n))
	}
	lines = append([]string{"=== RUN   TestA\n"}, lines...)
	lines = append(lines, "        first\n", "        second\n", "        third\n", "        "+strings.Repeat("x", saidBytes+1)+"\n", "--- FAIL: TestA (1.00s)\n")
	want = append(slices.Replace(want, saidFirst, saidFirst+2, "… 2 more …"), "  second", "  third", "  "+strings.Repeat("x", saidBytes))
	if got, want := said(lines), saidIndent+strings.Join(want, saidIndent); got != want {
		t.Errorf("said(…) = %s\nwant %s", got, want)
	}
	if got, want := said(lines[1:saidFirst+saidLast+1]), "… "; strings.Contains(got, want) || strings.Count(got, saidIndent) != saidFirst+saidLast {
		t.Errorf("said(%d messages) = %s\nwant all of them", saidFirst+saidLast, got)
	}
}
