package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/ptytest"
)

func TestListsFitATerminalUnlessAFlagAsksOtherwise(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	stop, err := newFakeManager(time.Now()).serve(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	for line, fits := range map[string]bool{"node ls": true, "node ls --no-trunc": false, "node ls --format table": false, "node ls -q": false} {
		print := func(w io.Writer) {
			if exit := run(t.Context(), append(strings.Fields(line), "--host", "unix://"+socket), nil, w, t.Output()); exit != 0 {
				t.Errorf("%s = exit %d, want 0", line, exit)
			}
		}
		var piped strings.Builder
		print(&piped)
		shown := ptytest.Screen(t, 50, print)
		if !fits && shown != piped.String() {
			t.Errorf("%s =\n%swant what a pipe gets:\n%s", line, shown, &piped)
		}
		for row := range strings.SplitSeq(shown, "\n") {
			if fits && len(row) > 50 {
				t.Errorf("%s prints %q, want at most 50 columns", line, row)
			}
		}
	}
}

func TestHelpFillsTheTerminal(t *testing.T) {
	help := func(w io.Writer) { run(t.Context(), []string{"service", "update", "--help"}, nil, w, t.Output()) }
	for want, shown := range map[int]string{50: ptytest.Screen(t, 50, help), 120: ptytest.Screen(t, 300, help)} {
		widest := 0
		for line := range strings.SplitSeq(shown, "\n") {
			widest = max(widest, len([]rune(line)))
		}
		if widest > want || widest < want-5 {
			t.Errorf("the widest line of the help has %d columns, want just up to %d", widest, want)
		}
	}
}
