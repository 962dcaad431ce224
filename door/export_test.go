package door

import "net"

// Raw returns the TCP connection of c.
func Raw(c *Conn) net.Conn { return c.raw }
