package scheduler_test

import (
	"slices"
	"testing"

	"warden/scheduler"
)

func TestRuns(t *testing.T) {
	for _, c := range []struct {
		arch, variant string
		runs          []string
	}{
		{"amd64", "v1", []string{"linux/amd64"}},
		{"amd64", "v2", []string{"linux/amd64", "linux/amd64/v2"}},
		{"x86_64", "v4", []string{"linux/amd64", "linux/amd64/v2", "linux/amd64/v3"}},
		{"amd64", "", []string{"linux/amd64", "linux/amd64/v2", "linux/amd64/v3"}},
		{"arm64", "", []string{"linux/arm64"}},
	} {
		n := scheduler.Node{OS: "linux", Arch: c.arch, Variant: c.variant}
		for _, p := range []string{"linux/amd64", "linux/amd64/v2", "linux/amd64/v3", "linux/arm64", "windows/amd64"} {
			if got := n.Runs([]string{"linux/s390x", p}); got != slices.Contains(c.runs, p) {
				t.Errorf("Runs(%s) on %s/%s = %t", p, c.arch, c.variant, got)
			}
		}
	}
}
