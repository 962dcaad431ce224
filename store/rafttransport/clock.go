package rafttransport

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"time"

	"warden"
)

// clockCall is the only byte that a Clock sends on its connection. The peer answers each such byte
// with its time in Unix nanoseconds, as 8 big-endian bytes. No raft RPC type has this number (see
// net_transport.go in raft v1.8).
const clockCall = 0xc1

// Clock asks one other manager for its time. Only Close may be called concurrently with other
// methods.
type Clock struct{ conn net.Conn }

// Clock connects to the node with DialClock, and returns any error of the dial. The caller must
// close the Clock. Closing the transport also closes it.
func (t *Transport) Clock(ctx context.Context, nodeID string) (*Clock, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	stop := context.AfterFunc(t.stream.ctx, cancel)
	defer stop()
	conn, err := t.stream.connect(ctx, t.DialClock, nodeID)
	if err != nil {
		return nil, err
	}
	return &Clock{conn}, nil
}

// Wall returns the manager's wall clock time at some moment during the call, in Unix nanoseconds.
// After an error, or once ctx has ended, the Clock is unusable. Errors: CodeUnavailable.
func (c *Clock) Wall(ctx context.Context) (int64, error) {
	stop := context.AfterFunc(ctx, func() { c.conn.Close() })
	defer stop()
	var answer [8]byte
	err := c.conn.SetDeadline(time.Now().Add(Timeout))
	if err == nil {
		_, err = c.conn.Write([]byte{clockCall})
	}
	if err == nil {
		_, err = io.ReadFull(c.conn, answer[:])
	}
	if err != nil {
		return 0, warden.Recode(warden.CodeUnavailable, "asking a manager for its time", err)
	}
	return int64(binary.BigEndian.Uint64(answer[:])), nil
}

// Close ends the connection.
func (c *Clock) Close() error { return c.conn.Close() }

// tellTime serves a connection whose first byte was clockCall. It answers each clockCall until the
// connection ends or another byte arrives.
func (c *inConn) tellTime() error {
	b := []byte{clockCall}
	for b[0] == clockCall {
		if _, err := c.Conn.Write(binary.BigEndian.AppendUint64(nil, uint64(c.now().UnixNano()))); err != nil {
			return err
		}
		if _, err := io.ReadFull(c.Conn, b); err != nil {
			return err
		}
	}
	return nil
}
