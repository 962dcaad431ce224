package tunnel

import "os"

// lockDevice is the name of the TUN device that serves as a lock. It carries no traffic and stays
// down.
const lockDevice = "wdlock"

// Lock makes the caller the only process that manages the tunnels of this network namespace, until
// it closes the file or exits. Lock fails with unix.EBUSY if another process holds the lock.
//
// The lock is a TUN device, which only one process can have open, and only with CAP_NET_ADMIN. An
// owned nftables table would also work, but a saved ruleset that contains such a table could not be
// loaded again.
func Lock() (*os.File, error) { return attachTUN(lockDevice) }
