package taskspec

import (
	"slices"

	"warden"
)

// Capabilities that have rules of their own.
const (
	sysChroot = "SYS_CHROOT"
	netRaw    = "NET_RAW"
)

// required returns the capabilities without which the task must not start. SYS_CHROOT is among them
// only if the service adds it. As a default, it is left out where the zone or the node lacks it.
func (c Container) required() []string {
	c.Edition = 0
	return c.Capabilities()
}

// EngineCapability returns one of the program's capabilities that affects the whole node, or "" if
// there is none. Only a Docker Engine can grant such a capability. network is Program.Network.
func (c Container) EngineCapability(network string) string {
	for _, name := range c.Capabilities() {
		confined := name == sysChroot || name == netRaw && (network == NetworkOwn || network == NetworkNone)
		if !confined && !slices.Contains(namespaced, name) {
			return name
		}
	}
	return ""
}

// CapabilityMask returns Capabilities as the kernel's bit mask.
func (c Container) CapabilityMask() (mask uint64) {
	for _, name := range c.Capabilities() {
		if n := CapabilityNumber(name); n >= 0 {
			mask |= 1 << n
		}
	}
	return mask
}

// RunsSetuid reports whether set-uid programs gain their privileges. They never do with strict
// confinement or in the image "host", whatever Container.Setuid says.
func (p Program) RunsSetuid() bool {
	return p.Container.Setuid && !p.Container.IsStrict() && p.Image != warden.HostImage
}

// Grant returns the container with the privileges that depend on the zone. It sets Setuid, and
// drops the default capability SYS_CHROOT if the zone does not allow it. A node calls Grant after
// Check, each time it starts a task.
func (p Policy) Grant(c Container) Container {
	c.Setuid = p.Setuid && !c.IsStrict() && !c.NoNewPrivileges
	if slices.Contains(c.Capabilities(), sysChroot) && !slices.Contains(p.Capabilities(), sysChroot) {
		c.CapabilityDrop = append(slices.Clone(c.CapabilityDrop), sysChroot)
	}
	return c
}
