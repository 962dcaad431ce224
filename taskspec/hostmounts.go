package taskspec

import (
	"slices"
	"strings"

	"warden"
	"warden/internal/placing/zonehint"
)

// This file has the two kinds of bind mounts that need an allowance of their own.

// sysDir is where the kernel describes the node's devices and cgroups.
const sysDir = "/sys"

// WhyNoSlave explains why the propagations rslave and slave need an allowance. mount_setattr(2)
// changes only existing mounts, so a mount that propagates later keeps the options that it has on
// the node.
const WhyNoSlave = "what the node mounts there later would be writable in the task, with its devices and set-uid programs"

// IsHostSys reports whether m puts the node's /sys, read-only, in the place of the task's own.
func (m Mount) IsHostSys() bool {
	return m.Type == MountBind && m.Source == sysDir && m.Target == sysDir && m.ReadOnly && !m.WritableBelow
}

// Propagates reports whether m receives what the node mounts below its source later.
func (m Mount) Propagates() bool { return strings.HasSuffix(m.Propagation, "slave") }

func (s Spec) knowsHostMounts() bool {
	return s.Placement == nil || s.Placement.ApplyVersion >= warden.HostMountsVersion
}

// checkAskedPropagation refuses a propagation that older managers store but that no zone can allow.
func checkAskedPropagation(s Spec) error {
	i := slices.IndexFunc(s.Mounts, Mount.Propagates)
	if i < 0 || s.knowsHostMounts() {
		return nil
	}
	m := s.Mounts[i]
	return warden.Hint(invalid("the mount at %s has the propagation %s: %s", warden.Clip(m.Target), m.Propagation, WhyNoSlave),
		"leave out the propagation. A zone can allow it when all managers are upgraded")
}

// CheckHostMounts refuses the node's /sys at /sys and mounts that propagate, unless the zone allows
// them. had lists the service's current mounts, which are accepted. Errors: CodeWrongZone.
func (p Policy) CheckHostMounts(zone string, mounts, had []Mount) error {
	refuse := func(flag, instead, format string, args ...any) error {
		return zonehint.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s does not allow "+format, append([]any{zone}, args...)...),
			zonehint.Offer{Lead: instead + "; or an operator can allow it", Flags: flag + " allow", Zone: zone})
	}
	for _, m := range mounts {
		if m.IsHostSys() && !p.HostSys && !slices.ContainsFunc(had, Mount.IsHostSys) {
			return refuse("--host-sys", "choose another target", "the node's /sys at /sys")
		}
		same := func(h Mount) bool { return h.Propagates() && h.Source == m.Source }
		if m.Propagates() && !p.Propagation && !slices.ContainsFunc(had, same) {
			return refuse("--mount-propagation", "leave out the propagation", "the propagation %s of the mount at %s: %s",
				m.Propagation, warden.Clip(m.Target), WhyNoSlave)
		}
	}
	return nil
}
