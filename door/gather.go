package door

import (
	"crypto/tls"
	"net"
	"sync/atomic"
)

// recordMax is the most data that one record of TLS holds, in bytes.
const recordMax = 16 << 10

// Gather returns a connection that passes all TLS records of one Write to the kernel at once.
// crypto/tls makes a system call for each record, and for bulk data those calls cost more than the
// encryption. conn must come from Dial at the node door. Only one goroutine may write at a time.
func Gather(conn *tls.Conn) net.Conn { return gathered{conn, conn.NetConn().(*wire)} }

type gathered struct {
	*tls.Conn
	wire *wire
}

// Write buffers all records but the last. Writing the last record then sends them all. Write
// therefore blocks only inside crypto/tls, where Close can interrupt it.
func (g gathered) Write(p []byte) (int, error) {
	if len(p) <= recordMax {
		return g.Conn.Write(p)
	}
	g.wire.holds.Store(true)
	n, err := g.Conn.Write(p[:(len(p)-1)/recordMax*recordMax])
	g.wire.holds.Store(false)
	if err != nil {
		return 0, err
	}
	last, err := g.Conn.Write(p[n:])
	return n + last, err
}

// wire is the TCP connection below TLS. crypto/tls never calls Write twice at once.
type wire struct {
	*net.TCPConn
	holds atomic.Bool // while true, Write appends to held and sends nothing
	held  []byte
}

// Write sends the held records and then p. While holds is true, it only buffers p.
func (w *wire) Write(p []byte) (int, error) {
	if w.holds.Load() {
		w.held = append(w.held, p...)
		return len(p), nil
	}
	if len(w.held) == 0 {
		return w.TCPConn.Write(p)
	}
	all := append(w.held, p...)
	w.held = all[:0]
	if _, err := w.TCPConn.Write(all); err != nil {
		return 0, err
	}
	return len(p), nil
}
