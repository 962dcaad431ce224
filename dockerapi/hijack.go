package dockerapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
)

// probePeriod is how often the server checks whether the client of a console is still there.
const probePeriod = time.Second

// pythonPause separates the head of an answer from the first output for Python's library. That
// library reads the head through a buffer and the output from the socket, so it loses output that
// arrives before it has read the head. No protocol says when it has.
const pythonPause = 100 * time.Millisecond

// These reasons for the end of a console are not failures.
var (
	errClientGone = errors.New("the client has gone")
	errDetached   = errors.New("the client has detached")
)

// console is a connection that has stopped speaking HTTP. It carries the input and output of a
// program or a command.
type console struct {
	conn   net.Conn
	format logFormat // uses only raw, stdout and stderr
	// ctx ends with the request, or when the client has gone.
	ctx context.Context
	end context.CancelCauseFunc
	// input delivers what the client writes, in pieces of at most api.ExecChunkMax bytes. It is
	// closed when the client has closed its side of the connection.
	input chan []byte
	frame []byte // the buffer of write
	// quiet, if not nil, delays the first output; see pythonPause.
	quiet <-chan time.Time
	// If feeds is true, the program needs the client's whole input. Libraries write that input and
	// hang up at once, so the console then outlasts a client that has written anything.
	feeds, hasWritten atomic.Bool
	keys              keyWatch      // used by relay
	detached          atomic.Bool   // see detach
	lingers           time.Duration // how long the console outlasts a client that has detached
}

// hijack answers the request, and passes its connection to use as a console. It closes the
// connection when use returns. hijack fails only while the client can still get an HTTP status.
func (r *request) hijack(format logFormat, use func(*console)) error {
	if err := r.becomeStream(); err != nil {
		return err
	}
	conn, buffered, err := r.w.hijack()
	if err != nil {
		return err
	}
	defer r.closed()
	defer conn.Close()
	// A caller who loses access must not keep the connection by not reading from it.
	defer context.AfterFunc(r.ctx, func() { conn.SetDeadline(time.Now().Add(probePeriod)) })()

	c := &console{conn: conn, format: format, input: make(chan []byte), lingers: r.server.timeouts.detached}
	access := r.ctx
	c.ctx, c.end = context.WithCancelCause(access)
	defer c.end(nil)
	r.ctx = c.ctx
	head := "HTTP/1.1 200 OK\r\n"
	if r.http.Header.Get("Upgrade") != "" {
		head = "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
	}
	if c.send([]byte(head+"Content-Type: "+format.contentType(r.version)+"\r\n\r\n")) != nil {
		return nil
	}
	drained := make(chan struct{})
	go func() { // ends with the connection
		defer close(drained)
		c.read(io.MultiReader(bytes.NewReader(buffered), conn))
	}()
	go c.probe() // ends with c.ctx
	if strings.HasPrefix(r.http.UserAgent(), "docker-sdk-python/") {
		c.quiet = time.After(pythonPause)
	}
	use(c)

	// Closing a connection with unread input resets it, and the client could lose the last output.
	c.end(nil)
	if half, ok := conn.(interface{ CloseWrite() error }); ok && access.Err() == nil && half.CloseWrite() == nil {
		conn.SetReadDeadline(time.Now().Add(r.server.timeouts.write))
		<-drained
	}
	return nil
}

// read passes the client's input to c.input. Once the console has ended, it drops the input.
func (c *console) read(from io.Reader) {
	for buffer := make([]byte, api.ExecChunkMax); ; {
		n, err := from.Read(buffer)
		if n > 0 {
			c.hasWritten.Store(true)
			select {
			case c.input <- bytes.Clone(buffer[:n]):
			case <-c.ctx.Done():
			}
		}
		// A program must not take a part of its input for the whole, so only a clean end closes the
		// input.
		if errors.Is(err, io.EOF) {
			close(c.input)
			return
		} else if err != nil {
			c.lose()
			return
		}
	}
}

// probe ends the console when the client has gone. Reading cannot tell, because clients also close
// their side of the connection when they only have no more input. An empty write sends nothing, but
// fails once the kernel knows that the peer has closed both sides. For TCP, the kernel learns that
// from its keep-alive packets.
func (c *console) probe() {
	conn := c.conn
	if secured, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = secured.NetConn()
	}
	for warden.Sleep(c.ctx, probePeriod) {
		if _, err := conn.Write(nil); err != nil && !(c.feeds.Load() && c.hasWritten.Load()) {
			c.lose()
		}
	}
}

// send writes bytes as they are. It waits for a slow client without a limit, because clients take a
// closed connection for the end of the output.
func (c *console) send(b []byte) error {
	if c.detached.Load() {
		return nil
	}
	if c.quiet != nil {
		<-c.quiet
		c.quiet = nil
	}
	if c.ctx.Err() != nil {
		c.conn.SetWriteDeadline(time.Now().Add(probePeriod))
	}
	if _, err := c.conn.Write(b); err != nil {
		return c.lose()
	}
	return nil
}

// write sends output of one of the streams, such as frameStdout, unless the client has not asked
// for that stream.
func (c *console) write(stream byte, data []byte) error {
	if len(data) == 0 || stream == frameStdout && !c.format.stdout || stream == frameStderr && !c.format.stderr {
		return nil
	}
	return c.writeFrame(stream, data)
}

func (c *console) writeFrame(stream byte, data []byte) error {
	if c.format.raw {
		return c.send(data)
	}
	c.frame = append(appendFrameHeader(c.frame[:0], stream, len(data)), data...)
	return c.send(c.frame)
}

// report shows an error to the user, on frameStderr or frameError.
func (c *console) report(stream byte, err error) {
	if c.ctx.Err() != nil {
		err = context.Cause(c.ctx) // The calls under ctx know only that they were cancelled.
	}
	if errors.Is(err, errClientGone) || errors.Is(err, errDetached) {
		return
	}
	_, text := explainError(err)
	switch {
	case c.format.raw:
		text = "warden: " + text + "\r\n"
	case stream == frameStderr:
		text = "warden: " + text + "\n"
	}
	c.writeFrame(stream, []byte(text))
}
