package testcluster

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// skipRecorder is a testing.TB that records a call of Skipf instead of ending the test.
type skipRecorder struct {
	testing.TB
	hasSkipped bool
	reason     string
}

func (r *skipRecorder) Skipf(format string, args ...any) {
	r.hasSkipped, r.reason = true, fmt.Sprintf(format, args...)
}

func TestNeedSeesThroughAStandIn(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "program"), nil, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	for hidden, want := range map[string]bool{"": false, dir: true} {
		t.Setenv("WARDEN_TEST_HIDDEN", hidden)
		r := skipRecorder{TB: t}
		if Need(&r, "program"); r.hasSkipped != want {
			t.Errorf("Need(program) with the stand-ins in %q skips = %v, want %v", hidden, r.hasSkipped, want)
		}
	}
}

func TestLongSkipsOnlyInAPlainRun(t *testing.T) {
	for _, c := range []struct {
		hidden, bin, run, bench string
		wantSkip                bool
	}{{wantSkip: true}, {hidden: "dir"}, {bin: "dir"}, {run: "Test"}, {bench: "."}} {
		t.Setenv(hiddenVar, c.hidden)
		t.Setenv(binVar, c.bin)
		for name, value := range map[string]string{"test.run": c.run, "test.bench": c.bench} {
			defer flag.Set(name, flag.Lookup(name).Value.String())
			if err := flag.Set(name, value); err != nil {
				t.Fatal(err)
			}
		}
		r := skipRecorder{TB: t}
		Long(&r)
		command := "-run '^" + t.Name() + "$' warden/test/testcluster`"
		if r.hasSkipped != c.wantSkip || c.wantSkip && !strings.HasSuffix(r.reason, command) {
			t.Errorf("Long() with %+v skips with %q; a skip must end with %q", c, r.reason, command)
		}
	}
}
