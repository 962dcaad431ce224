package namelist

import (
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestPlural(t *testing.T) {
	for n, want := range []string{"0 workers", "1 worker", "2 workers"} {
		if got := Plural(n, "worker", "workers"); got != want {
			t.Errorf("Plural(%d) = %q, want %q", n, got, want)
		}
	}
}
