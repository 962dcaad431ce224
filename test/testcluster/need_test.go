package testcluster

import (
	"os"
	"path/filepath"
	"testing"
)

// skipRecorder is a testing.TB that records a call of Skipf instead of ending the test.
type skipRecorder struct {
	testing.TB
	hasSkipped bool
}

func (r *skipRecorder) Skipf(string, ...any) { r.hasSkipped = true }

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
