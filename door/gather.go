package door

import (
	"crypto/tls"
	"net"
	"sync/atomic"
)

// recordMax is the most data that one record of TLS holds, in bytes.
const recordMax = 16 << 10

// Gather returns a connection that passes all records of one Write to the kernel at once. crypto/tls
// makes a system call for each record, and for bulk data those calls cost more than the encryption.
// conn must come from Dial at the node door. Only one goroutine may write at a time.
func Gather(conn *tls.Conn) net.Conn { return gathered{conn, conn.NetConn().(*wire)} }

type gathered struct {
	*tls.Conn
	wire *wire
}

// Write leaves the last record to a call of its own, which sends all records. The only call that
// can block is thus inside crypto/tls, where Close interrupts it.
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
	holds atomic.Bool // Write only adds to held
	held  []byte
}

// Write sends the held records and p, unless it has to hold p too.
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
