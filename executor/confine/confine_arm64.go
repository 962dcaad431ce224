package confine

import "golang.org/x/sys/unix"

const (
	auditArch      = unix.AUDIT_ARCH_AARCH64
	foreignCallBit = 0 // none, because 32-bit calls report a different architecture
)

// foreignMachines lists the ELF machine types (elf(5)) of the 32-bit programs that an arm64 kernel
// may also run: EM_ARM.
var foreignMachines = []uint16{40}

var archDeniedCalls []uint32
