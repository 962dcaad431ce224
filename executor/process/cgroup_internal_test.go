package process

import (
	"strings"
	"testing"

	"warden/internal/cgroups"
)

// The test repeats its calls, because Go iterates over a map in another order each time.
func TestTwoMissingControllersGiveTheSameMessageEachTime(t *testing.T) {
	for range 100 {
		err := cgroup{}.create(cgroups.Limits{NanoCPUs: 1e9, MemoryBytes: 1 << 30})
		if err == nil || !strings.Contains(err.Error(), "no writable cpu cgroup") {
			t.Fatalf("create() without cgroups = %v, want an error that names the cpu cgroup", err)
		}
	}
}
