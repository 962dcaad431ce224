package opt

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden/api"
	"warden/internal/state/quota"
)

// Each text gives either the quotas to set and to remove, or an error that says what is wrong. Of
// two values for one quota, the last counts.
func TestAddQuotas(t *testing.T) {
	for text, want := range map[string]string{
		" Tasks = 10, MEMORY=1.5 GiB\r\n": "map[memory:1610612736 tasks:10] []",
		"cpus=0.5,ports=0,stored=0g":      "map[cpus:500000000 ports:0 stored:0] []",
		"tasks=default,tasks=none":        "map[tasks:-1] []",
		"tasks=1,tasks=default":           "map[] [tasks]",
		"":                                "want NAME=LIMIT",
		"tasks=1,000":                     "a comma starts the next quota",
		"cpu=1":                           "the quotas are services, tasks, cpus",
		"tasks=-1":                        "want a whole number, or none",
		"tasks=1.5":                       "want a whole number",
		"tasks=0g":                        "want a whole number",
		"memory=":                         "want a size",
		"memory=256t":                     "below 256TiB",
	} {
		change := &api.QuotaChange{Set: map[string]int64{}}
		err := addQuotas(change, text)
		got := fmt.Sprint(change.Set, change.Remove)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("addQuotas(%q) = %s, want %s", text, got, want)
		}
	}
}

// A limit that a list shows can be typed again, and means the same up to its rounding.
func TestShownLimitsParse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r, n := quota.Resource(rapid.IntRange(0, len(quota.Names)-1).Draw(t, "resource")), rapid.Int64Range(0, quota.LimitMax/2).Draw(t, "limit")
		change := &api.QuotaChange{Set: map[string]int64{}}
		text := r.String() + "=" + r.Format(n)
		if err := addQuotas(change, text); err != nil || max(change.Set[r.String()]-n, n-change.Set[r.String()]) > n/100 {
			t.Fatalf("addQuotas(%q) = %v, %v, want %d", text, change, err, n)
		}
	})
}
