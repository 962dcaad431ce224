package cgroups

import (
	"fmt"
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestSettings checks which value goes into which cgroup file, also for the hierarchy that this
// machine lacks.
func TestSettings(t *testing.T) {
	l := Limits{NanoCPUs: 250_000_000, MemoryBytes: 64 << 20}
	for _, c := range []struct {
		controller string
		v2         bool
		l          Limits
		want       string
	}{
		{"cpu", false, l, "[[cpu.cfs_period_us 100000] [cpu.cfs_quota_us 25000]]"},
		{"cpu", true, l, "[[cpu.max 25000 100000]]"},
		{"cpu", true, Limits{NanoCPUs: 1}, "[[cpu.max 1000 100000]]"},
		{"cpu", true, Limits{}, "[]"},
		{"memory", false, l, "[[memory.limit_in_bytes 67108864] [memory.memsw.limit_in_bytes? 67108864]]"},
		{"memory", true, l, "[[memory.max 67108864] [memory.swap.max? 0]]"},
		{"memory", false, Limits{}, "[]"},
		{"pids", true, Limits{Pids: 77}, "[[pids.max 77]]"},
	} {
		if got := fmt.Sprint(settings(c.controller, c.v2, c.l)); got != c.want {
			t.Errorf("settings(%s, v2 %v) = %s, want %s", c.controller, c.v2, got, c.want)
		}
	}
}
