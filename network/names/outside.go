package names

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// These are the timeouts of forwarded queries. patience is shorter than the 5 s after which a
// task's own resolver gives up.
const (
	patience = 4500 * time.Millisecond // total wait for an answer
	turn     = time.Second             // wait for one resolver before trying the next
)

// outsideMax is the size of the largest upstream answer that is accepted over UDP.
const outsideMax = 4 << 10

// A dialer returns an unused socket for "udp" or "tcp" that is connected to the resolver at the
// given place in a task's list, or nil if there is no such socket. count is the length of the list.
type dialer func(protocol string, place int) (socket *os.File, count int)

// forwarder sends a task's queries to its resolvers.
type forwarder struct {
	dial dialer
	turn time.Duration
}

// ask forwards q to the resolvers and returns their answer, or SERVFAIL if none answers. It uses
// the same protocol as the task did, so that the task sees a truncated answer and retries over TCP.
func (f forwarder) ask(ctx context.Context, protocol string, q *dns.Msg) []byte {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// Build a new query, so that no extra data from the task's query leaves the node.
	out := &dns.Msg{MsgHdr: q.MsgHdr, Question: q.Question, Compress: true}
	out.Id = uint16(rand.Uint32())
	if opt := q.IsEdns0(); opt != nil {
		out.SetEdns0(min(opt.UDPSize(), outsideMax), opt.Do())
	}
	query, err := out.Pack()
	if err != nil {
		return refuse(q, dns.RcodeFormatError).answer
	}
	answer, count := f.askFrom(ctx, protocol, 0, query)
	if count == 0 {
		return refuse(q, dns.RcodeRefused).answer
	}
	if answer == nil {
		return refuse(q, dns.RcodeServerFailure).answer
	}
	binary.BigEndian.PutUint16(answer, q.Id)
	return answer
}

// askFrom asks the resolver at place. If that one fails or lets its turn pass, askFrom also asks
// the rest of the list. The first good answer wins. count is the length of the list.
func (f forwarder) askFrom(ctx context.Context, protocol string, place int, query []byte) (answer []byte, count int) {
	conn, count := f.dial(protocol, place)
	if place+1 >= count {
		return exchange(ctx, protocol, conn, query), count
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	askRest := sync.OnceValue(func() (answer []byte) {
		if ctx.Err() != nil {
			return nil
		}
		if answer, _ = f.askFrom(ctx, protocol, place+1, query); isGood(answer) {
			cancel()
		}
		return answer
	})
	defer time.AfterFunc(f.turn, func() { askRest() }).Stop()
	if answer = exchange(ctx, protocol, conn, query); isGood(answer) {
		cancel()
	}
	if other := askRest(); other != nil && !isGood(answer) { // also waits for the timer's call
		return other, count
	}
	return answer, count
}

// exchange sends the query and closes conn, which may be nil. It returns the answer, or nil.
func exchange(ctx context.Context, protocol string, conn *os.File, query []byte) []byte {
	if conn == nil {
		return nil
	}
	defer conn.Close()
	stop := closeAfter(ctx, conn)
	defer stop()
	if protocol == "tcp" {
		return overTCP(conn, query)
	}
	return overUDP(conn, query)
}

var buffers = sync.Pool{New: func() any { return new([outsideMax]byte) }}

func overUDP(conn *os.File, query []byte) []byte {
	if _, err := conn.Write(query); err != nil {
		return nil
	}
	buf := buffers.Get().(*[outsideMax]byte)
	defer buffers.Put(buf)
	for {
		n, err := conn.Read(buf[:])
		if err != nil && !errors.Is(err, io.EOF) { // EOF is an empty datagram
			return nil
		}
		if fits(buf[:n], query) {
			return bytes.Clone(buf[:n])
		}
	}
}

func overTCP(conn *os.File, query []byte) []byte {
	if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(query))), query...)); err != nil {
		return nil
	}
	var size [2]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil
	}
	answer := make([]byte, binary.BigEndian.Uint16(size[:]))
	if _, err := io.ReadFull(conn, answer); err != nil || !fits(answer, query) {
		return nil
	}
	return answer
}

// fits reports whether answer is a response to query. This package packed the query, so its
// question directly follows the 12-byte header.
func fits(answer, query []byte) bool {
	_, end, err := dns.UnpackDomainName(query, 12)
	return err == nil && len(answer) >= end+4 && bytes.Equal(answer[:2], query[:2]) && answer[2]&0x80 != 0 &&
		bytes.EqualFold(answer[12:end+4], query[12:end+4])
}

// isGood reports whether there is an answer other than SERVFAIL and REFUSED. Otherwise another
// resolver is worth trying.
func isGood(answer []byte) bool {
	return answer != nil && answer[3]&0xf != dns.RcodeServerFailure && answer[3]&0xf != dns.RcodeRefused
}

// closeAfter closes c when ctx ends, unless stop is called first.
func closeAfter(ctx context.Context, c io.Closer) (stop func() bool) {
	return context.AfterFunc(ctx, func() { c.Close() })
}
