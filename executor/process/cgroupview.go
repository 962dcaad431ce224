package process

import (
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// cgroupDir is the directory in which language runtimes look for their limits.
const cgroupDir = "/sys/fs/cgroup"

// expected lists further v1 controllers that OpenJDK needs in the mount table. If one is missing,
// OpenJDK ignores all limits.
var expected = []string{"cpuacct", "cpuset"}

// newCgroupNamespace moves the calling thread to a new cgroup namespace.
func newCgroupNamespace() error {
	return os.NewSyscallError("creating a cgroup namespace", unix.Unshare(unix.CLONE_NEWCGROUP))
}

// seesCgroup reports whether a task can read its cgroup. Services of the first edition cannot,
// because a program that sees its limits sizes its memory differently.
func seesCgroup(c taskspec.Container) bool { return c.Edition >= warden.FirstEdition }

// show lets a task with the settings k read its cgroup, which the supervisor's umask has closed.
func (c cgroup) show(k taskspec.Container) error {
	if !seesCgroup(k) {
		return nil
	}
	for _, path := range c.paths() {
		if err := os.Chmod(path, 0o755); err != nil {
			return warden.Recode(warden.CodeInternal, "letting the task read its cgroup", err)
		}
	}
	return nil
}

// controllers returns the controllers in which the task has a cgroup of its own.
func (c cgroup) controllers() []string { return slices.Sorted(maps.Keys(c.Dirs)) }

// cgroups shows the task its own cgroup, read-only, in cgroupDir. If the kernel refuses to mount a
// hierarchy, the task runs without that hierarchy.
func (b *builder) cgroups(j initJob) {
	if b.err != nil || !seesCgroup(j.Container) || len(j.Limited) == 0 {
		return
	}
	// Only in a namespace is the root of each mounted hierarchy the task's own cgroup.
	if !j.HasCgroupNS {
		return
	}
	memberships, _ := os.ReadFile(b.base + "/proc/self/cgroup")
	own, foreign := hierarchies(string(memberships), j.Limited)
	const flags = hardened | unix.MS_NOEXEC
	if len(own) == 0 {
		b.mkdir(cgroupDir, 0o755)
		_ = unix.Mount("cgroup", b.base+cgroupDir, "cgroup2", flags|unix.MS_RDONLY, "")
		return
	}
	b.tmpfs(cgroupDir, "0755", flags, rootBytesMax, 0)
	for _, list := range slices.Concat(own, foreign) {
		dir := cgroupDir + "/" + list
		b.mkdir(dir, 0o755)
		if b.err != nil || unix.Mount("cgroup", b.base+dir, "cgroup", flags|unix.MS_RDONLY, list) != nil {
			continue
		}
		if slices.Contains(foreign, list) {
			// The task shares this cgroup with other programs of the node, so its files are hidden.
			b.mount("warden", dir, "tmpfs", flags|unix.MS_RDONLY, "mode=0555,size=4k")
		}
		for controller := range strings.SplitSeq(list, ",") {
			if controller != list {
				b.link(list, cgroupDir+"/"+controller)
			}
		}
	}
	b.readOnly(cgroupDir, unix.MS_NOEXEC)
}

// hierarchies returns the v1 hierarchies to mount, each as its list of controllers, such as
// "cpu,cpuacct". The task has its own cgroup in own, and not in foreign. memberships is the content
// of /proc/self/cgroup.
func hierarchies(memberships string, limited []string) (own, foreign []string) {
	for line := range strings.Lines(memberships) { // ID:controllers:path, cgroups(7)
		f := strings.SplitN(line, ":", 3)
		if len(f) < 3 {
			continue
		}
		hasOneOf := func(wanted []string) bool {
			return slices.ContainsFunc(strings.Split(f[1], ","), func(c string) bool { return slices.Contains(wanted, c) })
		}
		if hasOneOf(limited) {
			own = append(own, f[1])
		} else if hasOneOf(expected) {
			foreign = append(foreign, f[1])
		}
	}
	return own, foreign
}
