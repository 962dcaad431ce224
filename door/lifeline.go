package door

import (
	"net"
	"time"
)

// Timeouts for a peer that stops answering, for example in a network partition. By default TCP
// retransmits for a quarter of an hour with exponential backoff, so after a partition of one minute
// the next attempt can be another minute away. The kernels enforce these timeouts, so they work
// with a peer of any version, and no call has to time out first.
const (
	// connectMax limits the TCP handshake, whose SYN packets are sent after 0, 1 and 3 s.
	connectMax = 4 * time.Second
	// unheardMax is how long sent data or keepalive probes may stay unacknowledged before the
	// connection ends.
	unheardMax = 8 * time.Second
	// Keepalive probes start after probeAfter of silence, and repeat at intervals of probeEvery.
	probeAfter = 4 * time.Second
	probeEvery = 1 * time.Second
)

// alive configures TCP keepalive so that a dead idle connection is detected after unheardMax.
var alive = net.KeepAliveConfig{Enable: true, Idle: probeAfter, Interval: probeEvery, Count: int((unheardMax - probeAfter) / probeEvery)}

// endUnheard makes the kernel end the connection if the peer is silent for unheardMax. It does
// nothing unless c is a TCP connection.
func endUnheard(c net.Conn) error {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	if err := t.SetKeepAliveConfig(alive); err != nil {
		return err
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = limitUnacknowledged(fd) })
	if err != nil {
		return err
	}
	return failed
}
