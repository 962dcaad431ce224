package process

import (
	"slices"
	"testing"
)

func TestHierarchies(t *testing.T) {
	for memberships, want := range map[string][2][]string{
		"0::/\n": {},
		"5:cpuset:/\n4:memory:/\n3:devices:/\n2:cpu,cpuacct:/\n1:name=systemd:/\n0::/\n": {{"memory", "cpu,cpuacct"}, {"cpuset"}},
		"3:cpuacct:/\n2:cpu:/\n1:pids:/\n":                                               {{"cpu"}, {"cpuacct"}},
	} {
		own, foreign := hierarchies(memberships, []string{"cpu", "memory"})
		if !slices.Equal(own, want[0]) || !slices.Equal(foreign, want[1]) {
			t.Errorf("hierarchies(%q) = %q, %q, want %q", memberships, own, foreign, want)
		}
	}
}
