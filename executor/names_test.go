package executor_test

import (
	"slices"
	"testing"

	"warden/executor"
)

func TestSearchDomains(t *testing.T) {
	for conf, want := range map[string][]string{
		"nameserver 192.0.2.1\n":                   nil,
		"search a.example\tb.example\n":            {"a.example", "b.example"},
		"search a.example\ndomain b.example":       {"b.example"},
		"domain b.example\nsearch a.example\n":     {"a.example"},
		"# search a.example\n; search b.example\n": nil,
		"search a.example # from DHCP\n":           {"a.example"},
		"nameserver 127.0.0.53\nsearch .\n":        nil,
	} {
		if got := executor.SearchDomains([]byte(conf)); !slices.Equal(got, want) {
			t.Errorf("SearchDomains(%q) = %q, want %q", conf, got, want)
		}
	}
}
