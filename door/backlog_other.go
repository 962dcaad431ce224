//go:build !linux

package door

import "net"

// limitBacklog does nothing. It concerns only the doors that daemons use, and daemons run on Linux.
func limitBacklog(net.Conn, string) {}
