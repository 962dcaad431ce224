package cgroups

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// OfContainer returns, for each controller, the directory of the cgroup that an engine has made for
// a container. pid is a process of the container. A controller is omitted if the container has no
// cgroup of its own there, or if this process cannot see the cgroup.
func OfContainer(id string, pid int) map[string]string {
	memberships, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup")
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	return locate(id, string(memberships), string(mounts))
}

// locate is the pure part of OfContainer. It prefers v1, because a controller that is mounted as v1
// is not available in v2.
func locate(id, memberships, mountinfo string) map[string]string {
	found := map[string]string{}
	for line := range strings.Lines(memberships) { // ID:controllers:path, cgroups(7)
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) < 3 || !strings.Contains(f[2], id) {
			continue
		}
		// The process may be in a cgroup below the container's.
		above, rest, _ := strings.Cut(f[2], id)
		suffix, _, _ := strings.Cut(rest, "/")
		dir := mounted(mountinfo, f[1], above+id+suffix)
		if dir == "" {
			continue
		}
		if f[1] != "" {
			for c := range strings.SplitSeq(f[1], ",") {
				found[c] = dir
			}
			continue
		}
		for _, c := range Controllers {
			if found[c] == "" {
				found[c] = dir
			}
		}
	}
	return found
}

// mounted returns the directory of the cgroup at path in the hierarchy of the controllers, or "".
// controllers is empty for the v2 hierarchy. A mount may show only a part of its hierarchy.
func mounted(mountinfo, controllers, path string) string {
	first, _, _ := strings.Cut(controllers, ",")
	for line := range strings.Lines(mountinfo) { // proc_pid_mountinfo(5)
		left, right, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(left), strings.Fields(right)
		if len(mount) < 5 || len(system) < 3 {
			continue
		}
		v1 := system[0] == "cgroup" && slices.Contains(strings.Split(system[2], ","), first)
		if !v1 && (system[0] != "cgroup2" || first != "") {
			continue
		}
		below, ok := strings.CutPrefix(path, strings.TrimSuffix(mount[3], "/")+"/")
		if ok && filepath.IsLocal(below) { // A cgroup outside the namespace starts with "/..".
			return filepath.Join(mount[4], below)
		}
	}
	return ""
}
