package main

import (
	"io"
	"strings"
	"testing"

	"warden/cmd/wardenctl/internal/cli"
	"warden/test/helptest"
)

func TestHelp(t *testing.T) {
	helptest.Check(t, newRoot(cli.New(nil, io.Discard, nil)), groupsOfHelp, func(args ...string) string {
		var out strings.Builder
		if code := run(t.Context(), args, nil, &out, &out); code != 0 {
			t.Errorf("wardenctl %q = exit %d, want 0", args, code)
		}
		return out.String()
	})
}
