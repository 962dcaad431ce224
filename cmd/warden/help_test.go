package main

import (
	"io"
	"strings"
	"testing"

	"warden/test/helptest"
)

func TestHelp(t *testing.T) {
	helptest.Check(t, newRoot(nil, io.Discard, io.Discard), groupsOfHelp, func(args ...string) string {
		var out strings.Builder
		if code := run(t.Context(), args, &out, &out); code != 0 {
			t.Errorf("warden %q = exit %d, want 0", args, code)
		}
		return out.String()
	})
}

func TestAMistypedCommandFails(t *testing.T) {
	for _, line := range []string{"rnu", "backup verfy", "help rnu"} {
		var out strings.Builder
		if code := run(t.Context(), strings.Fields(line), io.Discard, &out); code != 2 || !strings.Contains(out.String(), "unknown command") {
			t.Errorf("warden %s = exit %d, %q, want 2 and an unknown command", line, code, &out)
		}
	}
}
