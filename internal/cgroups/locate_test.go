package cgroups

import (
	"fmt"
	"testing"
)

// locate finds a container's folder for each controller, under cgroup v1, v2 and a mix of both.
func TestLocate(t *testing.T) {
	const (
		v2 = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
		v1 = "31 24 0:27 / /cg/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n32 24 0:28 /outer /cg/memory rw - cgroup cgroup rw,memory\n"
	)
	for _, c := range []struct{ memberships, mounts, want string }{
		{"0::/system.slice/docker-ID.scope/init.scope\n", v2,
			"map[cpu:/cg/system.slice/docker-ID.scope memory:/cg/system.slice/docker-ID.scope pids:/cg/system.slice/docker-ID.scope]"},
		{"3:pids:/\n2:memory:/outer/docker/ID\n1:cpu,cpuacct:/docker/ID\n0::/\n", v1 + v2,
			"map[cpu:/cg/cpu,cpuacct/docker/ID cpuacct:/cg/cpu,cpuacct/docker/ID memory:/cg/memory/docker/ID]"},
		{"2:memory:/outer/ID\n0::/ID\n", v2 + v1, "map[cpu:/cg/ID memory:/cg/memory/ID pids:/cg/ID]"},
		// These cgroups belong to another container, or are not visible through the mounts.
		{"0::/docker/other\n", v2, "map[]"},
		{"0::/../docker-ID.scope\n", v2, "map[]"},
		{"2:memory:/outermost/ID\n", v1, "map[]"},
	} {
		if got := fmt.Sprint(locate("ID", c.memberships, c.mounts)); got != c.want {
			t.Errorf("locate(%q) = %s, want %s", c.memberships, got, c.want)
		}
	}
}
