package join

import (
	"bufio"
	"net"
)

// turnConn is the joining node's connection, on which the two sides take turns. It collects writes
// until the next read, so that the end of the handshake and the request travel together. Only Close
// and the deadlines are safe for concurrent use.
type turnConn struct {
	net.Conn
	in     *bufio.Reader
	unsent []byte
	// meanwhile runs after Read has sent the collected writes, before Read waits for the answer.
	meanwhile func()
}

// Write keeps p until the next call of Read or flush.
func (c *turnConn) Write(p []byte) (int, error) {
	c.unsent = append(c.unsent, p...)
	return len(p), nil
}

// Read sends the collected writes, and then reads.
func (c *turnConn) Read(p []byte) (int, error) {
	if len(c.unsent) > 0 {
		if err := c.flush(); err != nil {
			return 0, err
		}
		c.meanwhile()
	}
	return c.in.Read(p)
}

// flush sends the collected writes.
func (c *turnConn) flush() error {
	if len(c.unsent) == 0 {
		return nil
	}
	_, err := c.Conn.Write(c.unsent)
	c.unsent = c.unsent[:0]
	return err
}
