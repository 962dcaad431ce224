package imageref

import (
	"fmt"
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestParts(t *testing.T) {
	for name, want := range map[string]string{
		"app":                         "app app  false",
		"app:1":                       "app app:1  true",
		"example:5000/app@sha256:a":   "example:5000/app example:5000/app sha256:a false",
		"example:5000/app:1@sha256:a": "example:5000/app example:5000/app:1 sha256:a true",
	} {
		if got := fmt.Sprintf("%s %s %s %t", Repository(name), Unpinned(name), Digest(name), HasTag(name)); got != want {
			t.Errorf("Repository, Unpinned, Digest and HasTag(%q) = %q, want %q", name, got, want)
		}
	}
}
