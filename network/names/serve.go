package names

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/miekg/dns"

	"warden"
)

// datagrams answers queries over UDP. Forwarded queries run in their own goroutines. If too many of
// them are in flight, further ones are dropped, and the client retries.
func (t *client) datagrams(conn *net.UDPConn) {
	buf := make([]byte, queryMax)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		began := time.Now()
		if err == nil {
			v := t.judge(buf[:n], dns.MinMsgSize)
			if v.answer != nil {
				_, _ = conn.WriteToUDPAddrPort(v.answer, from)
			}
			if v.outside != nil && t.queries.Take() {
				// The goroutine ends when an answer arrives, the query times out, or t.ctx ends.
				t.work.Go(func() {
					defer t.queries.Give()
					_, _ = conn.WriteToUDPAddrPort(t.outside.ask(t.ctx, "udp", v.outside), from)
				})
			}
		}
		t.rest(began)
	}
}

// rest pauses after work that started at began, so that the task uses no more than its share of CPU
// time.
func (t *client) rest(began time.Time) {
	now := time.Now()
	if d := t.pace.done(now.Sub(began), now); d > 0 {
		warden.Sleep(t.ctx, d)
	}
}

// accept accepts TCP connections. If the task has too many, it closes the new one at once.
func (t *client) accept(l *net.TCPListener) {
	for {
		conn, err := l.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		began := time.Now()
		if err != nil { // probably out of file descriptors; back off until some are freed
			began = began.Add(-burst)
		} else if !t.conns.Take() {
			_ = conn.SetLinger(0) // reset the connection, so that the kernel keeps no state for it
			conn.Close()
		} else {
			// The goroutine ends when the connection is closed or idle, or when t.ctx ends.
			t.work.Go(func() {
				defer t.conns.Give()
				t.stream(conn)
			})
		}
		t.rest(began)
	}
}

// stream answers the queries of one TCP connection, one after the other.
func (t *client) stream(conn *net.TCPConn) {
	defer conn.Close()
	stop := closeAfter(t.ctx, conn)
	defer stop()
	var buf [2 + queryMax]byte
	for {
		_ = conn.SetDeadline(time.Now().Add(idleMax))
		if _, err := io.ReadFull(conn, buf[:2]); err != nil {
			return
		}
		began := time.Now()
		n := int(binary.BigEndian.Uint16(buf[:]))
		if n > queryMax {
			return
		}
		query := buf[2 : 2+n]
		if _, err := io.ReadFull(conn, query); err != nil {
			return
		}
		v := t.judge(query, dns.MaxMsgSize)
		if v.outside != nil && t.queries.Take() {
			v.answer = t.outside.ask(t.ctx, "tcp", v.outside)
			t.queries.Give()
			began = time.Now()
		}
		if v.answer == nil {
			return
		}
		_ = conn.SetDeadline(time.Now().Add(idleMax))
		if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(v.answer))), v.answer...)); err != nil {
			return
		}
		t.rest(began)
	}
}
