package main

import (
	"io"
	"slices"
	"strings"
	"testing"
)

// TestStart checks that commands run at once, that their lines stay whole, and that one failure is
// reported.
func TestStart(t *testing.T) {
	output, wait := start([]string{
		`printf fir; touch "$DIR/a"; until test -e "$DIR/b"; do sleep 0.01; done; echo st`,
		`until test -e "$DIR/a"; do sleep 0.01; done; printf second; touch "$DIR/b"; exit 3`,
	}, []string{"PATH=/usr/bin:/bin", "DIR=" + t.TempDir()})
	text, err := io.ReadAll(output)
	if got := slices.Sorted(strings.Lines(string(text))); err != nil || !slices.Equal(got, []string{"first\n", "second\n"}) {
		t.Errorf("the output is %q, %v, want the lines first and second", text, err)
	}
	if err := wait(); err == nil || err.Error() != "running command 2 of 2: exit status 3" {
		t.Errorf("wait() = %v, want exit status 3 of the second command", err)
	}
}
