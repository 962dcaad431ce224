package daemon

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"warden/api"
)

// Managers are dialled in random order, except that the node itself comes last, and a silent
// manager after the remaining ones. want lists all orders that must occur.
func TestDialOrder(t *testing.T) {
	managers := []*api.ManagerInfo{{NodeId: "a"}, {NodeId: "b"}, {NodeId: "c"}}
	for _, c := range []struct{ silent, own, want string }{
		{"", "worker", "abc acb bac bca cab cba"},
		{"a", "worker", "bca cba"},
		{"", "a", "bca cba"},
		{"b", "a", "cba"},
		{"a", "a", "bca cba"},
	} {
		seen := map[string]bool{}
		for range 1000 {
			order := ""
			for _, m := range dialOrder(managers, c.silent, c.own) {
				order += m.NodeId
			}
			seen[order] = true
		}
		if got := strings.Join(slices.Sorted(maps.Keys(seen)), " "); got != c.want {
			t.Errorf("dialOrder(silent %q, own %q) = %s, want %s", c.silent, c.own, got, c.want)
		}
	}
}
