package seccomp

import "golang.org/x/sys/unix"

const (
	auditArch      = unix.AUDIT_ARCH_X86_64
	foreignCallBit = 0x40000000 // __X32_SYSCALL_BIT
)
