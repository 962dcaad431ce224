package seccomp

import "golang.org/x/sys/unix"

const (
	auditArch      = unix.AUDIT_ARCH_AARCH64
	foreignCallBit = 0 // none, because 32-bit calls report a different architecture
)
