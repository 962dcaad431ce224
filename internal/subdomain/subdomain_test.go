package subdomain_test

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden/internal/subdomain"
)

func TestWithin(t *testing.T) {
	for _, c := range []struct {
		name, domain string
		want         bool
	}{
		{"example.org", "example.org", true},
		{"a.b.example.org", "example.org", true},
		{"badexample.org", "example.org", false},
		{"org", "example.org", false},
		{"example.org", ".example.org", false},
		{"a.example.org", ".example.org", true},
		{".example.org", "example.org", true},
		{"example.org", "", true},
		{"", "example.org", false},
	} {
		if got := subdomain.Within(c.name, c.domain); got != c.want {
			t.Errorf("Within(%q, %q) = %t, want %t", c.name, c.domain, got, c.want)
		}
	}
}

func TestCommonCoversWhatBothCover(t *testing.T) {
	name := rapid.Custom(func(t *rapid.T) string {
		return strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "ab"}), 1, 3).Draw(t, "labels"), ".")
	})
	below := rapid.Map(name, func(name string) string { return "." + name })
	domains := rapid.SliceOfN(rapid.OneOf(name, below, rapid.Just("")), 0, 4)
	rapid.Check(t, func(t *rapid.T) {
		a, b := domains.Draw(t, "a"), domains.Draw(t, "b")
		common := subdomain.Common(a, b)
		for _, n := range rapid.SliceOfN(name, 20, 20).Draw(t, "names") {
			want := subdomain.Within(n, a...) && subdomain.Within(n, b...)
			if got := subdomain.Within(n, common...); got != want {
				t.Fatalf("Within(%q, %q) = %t, want %t", n, common, got, want)
			}
		}
	})
}
