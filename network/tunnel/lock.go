package tunnel

import "os"

// lockDevice carries nothing and stays down.
const lockDevice = "wdlock"

// Lock makes the caller the one process that manages the tunnels of this network namespace, until it closes the file or ends. The lock is a device
// that the kernel lets one process open, if it has CAP_NET_ADMIN. An owned table of nftables would do as well, but a ruleset that was saved with it
// could not be loaded again. Errors: unix.EBUSY: another process has it.
func Lock() (*os.File, error) { return attachTUN(lockDevice) }
