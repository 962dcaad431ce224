package releases_test

import (
	"testing"

	"warden"
	"warden/internal/releases"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestOf(t *testing.T) {
	for version, want := range map[uint32]string{
		0: "0.1", 1: "0.1", 2: "0.2", 4: "0.2", 5: "0.3", 12: "0.3", 13: "0.4", 14: "0.5", 15: "0.6", 16: "0.7",
		warden.ApplyVersion + 1: "newer than " + releases.Number,
	} {
		if got := releases.Of(version); got != want {
			t.Errorf("Of(%d) = %q, want %q", version, got, want)
		}
	}
	if got := releases.Of(warden.ApplyVersion); got != releases.Number {
		t.Errorf("Of(warden.ApplyVersion) = %q, want %q: a new apply version begins a new release", got, releases.Number)
	}
}
