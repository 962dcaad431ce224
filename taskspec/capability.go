package taskspec

import (
	"slices"
	"strings"

	"warden"
)

// capabilities are those of the kernel, in the order of their numbers (linux/capability.h).
var capabilities = []string{"CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP", "LINUX_IMMUTABLE", "NET_BIND_SERVICE",
	"NET_BROADCAST", "NET_ADMIN", "NET_RAW", "IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT", "SYS_ADMIN", "SYS_BOOT",
	"SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD", "LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG",
	"WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE"}

// CapabilityNumber returns the kernel's number of a capability; -1 for one that does not exist.
func CapabilityNumber(name string) int { return slices.Index(capabilities, name) }

// CapabilityName returns the canonical name of a capability, such as NET_ADMIN for cap_net_admin.
func CapabilityName(s string) string {
	return strings.TrimPrefix(strings.ToUpper(strings.TrimSpace(s)), "CAP_")
}

// checkCapability refuses an unknown capability. Errors: CodeInvalid.
func checkCapability(name string) error {
	if name != allCapabilities && !slices.Contains(capabilities, name) {
		return warden.Hint(invalid("the capability %q does not exist", warden.Clip(name)), "capabilities(7) lists them: NET_ADMIN, SYS_TIME and others")
	}
	return nil
}
