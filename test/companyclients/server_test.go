package companyclients

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	firstPort = 8001
	request   = "GET / HTTP/1.0\r\n\r\n"
	answer    = "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n"
)

// A server presents the certificate of one row, and records how far its client has gone.
type server struct {
	row
	port                 int
	listsFile            string // has row.lists; empty if the row has none
	gotHello, gotRequest atomic.Bool
}

// serve starts a server that ends with the test.
func serve(m *machine, r row, port int) *server {
	s := &server{row: r, port: port}
	if r.lists != nil {
		s.listsFile = m.write(fmt.Sprintf("%d.crl", port), r.lists)
	}
	acceptAll(m, port, s.answer)
	return s
}

// acceptAll calls handle for each connection to a port, until the test ends.
func acceptAll(m *machine, port int, handle func(net.Conn)) {
	l := m.listen(port)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(patience))
				handle(conn)
			})
		}
	})
	m.t.Cleanup(func() {
		l.Close()
		running.Wait()
	})
}

// answer speaks enough of HTTP and of PostgreSQL's protocol to let a client end. It ignores errors,
// because a client that refuses the certificate breaks the connection.
func (s *server) answer(plain net.Conn) {
	reply, buffered := []byte(answer), bufio.NewReader(plain)
	// libpq asks for TLS with eight bytes that begin with a zero.
	if first, err := buffered.Peek(1); err == nil && first[0] == 0 {
		_, _ = buffered.Discard(8)
		_, _ = io.WriteString(plain, "S")
		const fields = "SFATAL\x00Mthe certificate is accepted, but there is no database\x00\x00"
		reply = append(binary.BigEndian.AppendUint32([]byte("E"), uint32(4+len(fields))), fields...)
	}
	conn := tls.Server(peeked{plain, buffered}, &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		s.gotHello.Store(true)
		return &s.cert, nil
	}})
	defer conn.Close()
	if n, _ := conn.Read(make([]byte, 4096)); n > 0 {
		s.gotRequest.Store(true)
		_, _ = conn.Write(reply)
	}
}

// peeked is a connection whose first bytes are already in a buffer.
type peeked struct {
	net.Conn
	buffered *bufio.Reader
}

func (p peeked) Read(b []byte) (int, error) { return p.buffered.Read(b) }

// get sends one request, returns the status of the answer, and closes the connection.
func get(conn net.Conn, path string) (status int, err error) {
	defer conn.Close()
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.0\r\n\r\n", path); err != nil {
		return 0, err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}
