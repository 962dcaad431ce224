package main

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"warden/internal/privilege"
)

// dropCapabilities limits a root daemon, and all that it starts, to the capabilities that they use.
// Services need none from this list: a task gets its capabilities from its own user namespace, or
// from the engine.
func dropCapabilities() error {
	if os.Geteuid() != 0 {
		return nil
	}
	if !privilege.Droppable() {
		return errors.New("the program was built with cgo, so none of its root processes can drop capabilities")
	}
	return privilege.Keep(
		// the files of images, volumes and secrets, with their owners, modes and whiteouts
		unix.CAP_CHOWN, unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH, unix.CAP_FOWNER, unix.CAP_FSETID, unix.CAP_MKNOD, unix.CAP_SETFCAP,
		// starting, entering and stopping tasks and confined children
		unix.CAP_SYS_ADMIN, unix.CAP_SYS_CHROOT, unix.CAP_SETUID, unix.CAP_SETGID, unix.CAP_SETPCAP, unix.CAP_SYS_PTRACE, unix.CAP_KILL,
		// ulimits and priorities
		unix.CAP_SYS_RESOURCE, unix.CAP_SYS_NICE,
		// the AppArmor namespace of tasks, and their files under Smack
		unix.CAP_MAC_ADMIN, unix.CAP_MAC_OVERRIDE,
		// the network process, low ports and NFS
		unix.CAP_NET_ADMIN, unix.CAP_NET_RAW, unix.CAP_NET_BIND_SERVICE,
		// unlock and HSM programs may lock memory, share it with a driver, drive hardware, or use
		// sudo
		unix.CAP_IPC_LOCK, unix.CAP_IPC_OWNER, unix.CAP_SYS_RAWIO, unix.CAP_AUDIT_WRITE)
}
