package docker

import (
	"errors"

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

// ignoreFileCapabilities calls confine.IgnoreFileCapabilities in the gate's mount namespace.
func (g *gateConn) ignoreFileCapabilities(p taskspec.Program) error {
	failed := errors.New("the gate's pidfd is closed")
	if conn, err := g.pidfd.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) {
			failed = thread.Inside(int(fd), func() error { return confine.IgnoreFileCapabilities(p.Container.CapabilityMask(), p.RunsSetuid()) })
		})
	}
	return warden.Recode(warden.CodeInternal, "preparing programs with file capabilities", failed)
}
