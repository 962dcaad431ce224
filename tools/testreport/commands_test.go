package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

// TestStart checks that lanes run at once, that their lines stay whole, that a lane goes on after a
// failure, and that a failed check is reported with its last words.
func TestStart(t *testing.T) {
	sh := func(name, script string) command { return command{name: name, argv: []string{"sh", "-c", script}} }
	check := sh("check", "echo finding >&2; exit 4")
	check.isCheck = true
	output, wait := start([][]command{
		{sh("a", `printf fir; touch "$DIR/a"; until test -e "$DIR/b"; do sleep 0.01; done; echo st`)},
		{sh("b", `until test -e "$DIR/a"; do sleep 0.01; done; printf second; touch "$DIR/b"; exit 3`), check},
	}, []string{"DIR=" + t.TempDir()})
	text, err := io.ReadAll(output)
	want := []string{"finding\n", "first\n", "second\n"}
	if got := slices.Sorted(strings.Lines(string(text))); err != nil || !slices.Equal(got, want) {
		t.Errorf("the output is %q, %v, want the lines %q", text, err, want)
	}
	if err, want := wait(), "running b: exit status 3\nrunning check: exit status 4\n        finding"; err == nil || err.Error() != want {
		t.Errorf("wait() = %v, want %s", err, want)
	}
}

func TestDescendantsGetTheTimerSlack(t *testing.T) {
	var got strings.Builder
	err := command{argv: []string{"sh", "-c", "cat /proc/self/timerslack_ns; true"}}.run(nil, &got)
	if want := fmt.Sprintln(timerSlack.Nanoseconds()); err != nil || got.String() != want {
		t.Errorf("run() = %v with a slack of %q ns, want %q", err, got.String(), want)
	}
}
