package docker

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/confine"
	"warden/internal/thread"
	"warden/taskspec"
)

// securityOptions returns the engine's security options for a task. Normally the gate installs the
// seccomp filter on top of the engine's own, which requires no_new_privs. That flag disables
// set-uid programs, so for a task that may run them the engine installs the filter itself.
func securityOptions(p taskspec.Program) []string {
	if p.RunsSetuid() {
		return []string{"seccomp=" + confine.SetuidProfile(p.Container.CapabilityMask())}
	}
	return []string{"no-new-privileges"}
}

// preparePrograms lets programs such as ping run without the capabilities that their files ask for.
func (g *gateConn) preparePrograms(p taskspec.Program) error {
	_ = g.withPidfd(func(fd int) error {
		g.allowPing(fd, p)
		return nil
	})
	err := g.inside(func() error { return confine.IgnoreFileCapabilities(p.Container.CapabilityMask(), p.RunsSetuid()) })
	return warden.Recode(warden.CodeInternal, "preparing programs with file capabilities", err)
}

// pingGroups is the sysctl that lists the groups that can send pings without a raw socket.
const pingGroups = "net.ipv4.ping_group_range"

// allowPing sets pingGroups to the groups of a container whose users are remapped. For all other
// containers, the engine does so itself. If this fails, only ping is affected, so the task starts.
func (g *gateConn) allowPing(pidfd int, p taskspec.Program) {
	gids, _ := readIDMap(fmt.Sprintf("/proc/%d/gid_map", g.pid))
	if _, asked := p.Container.Sysctls[pingGroups]; asked || p.Network == taskspec.NetworkHost || len(gids) == 0 || gids[0] == allIDs[0] {
		return
	}
	first, count := gids[0][1], gids[0][2]
	_ = thread.Run(func() error {
		if err := unix.Setns(pidfd, unix.CLONE_NEWNET); err != nil {
			return err
		}
		return os.WriteFile("/proc/sys/net/ipv4/ping_group_range", fmt.Appendf(nil, "%d %d", first, first+count-1), 0)
	})
}
