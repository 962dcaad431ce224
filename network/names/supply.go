package names

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"warden"
	"warden/internal/sandbox"
)

// The child can neither open nor connect a socket. For each forwarded query, its parent supplies a
// new one, which is connected to a resolver that the parent has chosen. This file has the parent's
// end, and stock.go has the child's.
//
// A request has three bytes, and then source.task. The bytes are the index in protocols,
// source.place, and the number of sockets. The answer has the sockets, and the number of resolvers
// in one byte.

var protocols = []string{"udp", "tcp"}

// source identifies a resolver.
type source struct {
	task  string // the ID of the task whose spec names the resolver, or "" for one of the node
	place int    // in the list of resolvers
}

// beginSupply answers a new child's requests for sockets, with at most half a core. It ends a child
// that sends anything else.
func (c *Confined) beginSupply(child *sandbox.Child) error {
	link, childEnd, err := sandbox.Pair()
	if err != nil {
		return err
	}
	defer childEnd.Close()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { // ends with the link
		defer func() { _ = child.Stop() }() // the supervisor reports how it has ended
		var work pace
		_ = link.Answer(func(m sandbox.Message) (sandbox.Message, error) {
			began := time.Now()
			answer, err := c.supply(m.Data)
			if err != nil {
				c.log.Warn("ending the process of the DNS server", "error", err)
				link.Close()
			}
			if rest := work.done(time.Since(began), time.Now()); rest > 0 {
				warden.Sleep(ctx, rest)
			}
			return answer, err
		})
	})
	c.endSupply = func() {
		cancel()
		link.Close()
		running.Wait()
	}
	return tell(child, takeSupply, nil, childEnd)
}

// supply answers one request, which may be hostile.
func (c *Confined) supply(request []byte) (sandbox.Message, error) {
	if len(request) < 3 || len(request) > 3+math.MaxUint8 || int(request[0]) >= len(protocols) || request[2] > batchMax {
		return sandbox.Message{}, errors.New("a request for sockets is malformed")
	}
	from := c.outside
	if id := string(request[3:]); id != "" {
		t := c.find(id)
		if t == nil { // just stopped
			return sandbox.Message{Data: []byte{0}}, nil
		}
		from = t.outside
	}
	files, count := from.open(protocols[request[0]], int(request[1]), int(request[2]))
	return sandbox.Message{Data: []byte{byte(min(count, math.MaxUint8))}, Files: files}, nil
}
