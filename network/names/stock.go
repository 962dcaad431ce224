package names

import (
	"os"
	"slices"
	"sync"
	"time"

	"warden/internal/sandbox"
)

// A busy child fetches UDP sockets in batches, because a call costs about as much as a query.
// Unused sockets soon expire, so that nobody has time to find their ports, and so that they follow
// changes of resolv.conf and of the host's addresses.
const (
	batchMax  = 64
	stockTime = 100 * time.Millisecond
)

// stock fetches the child's sockets from its parent (supply.go), and holds the unused ones.
type stock struct {
	parent *sandbox.Link
	failed func() // ends the child

	mu      sync.Mutex // guards batches; held during a call to the parent
	batches map[source]*batch
}

// batch holds the unused sockets for one resolver.
type batch struct {
	sockets []*os.File
	fetched time.Time
	size    int // how many sockets the request asked for
	count   int // the number of resolvers
}

func (s *stock) dialer(p profile) dialer {
	task := ""
	if p.HasResolvers {
		task = p.ID
	}
	var waiting sync.Mutex // gives a flooding task only one place in the queue for s.mu
	return func(protocol string, place int) (*os.File, int) {
		waiting.Lock()
		defer waiting.Unlock()
		return s.take(protocol, source{task, place})
	}
}

func (s *stock) take(protocol string, from source) (socket *os.File, count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.batches[from]
	switch {
	case protocol == "tcp": // A spare socket would be an idle connection at the resolver.
		b = s.fetch(protocol, from, 1)
	case b == nil || len(b.sockets) == 0:
		b = s.fetch(protocol, from, b.nextSize())
		s.batches[from] = b
		time.AfterFunc(stockTime, func() { s.expire(from, b) })
	}
	if len(b.sockets) > 0 {
		socket, b.sockets = b.sockets[0], b.sockets[1:]
	}
	return socket, b.count
}

// nextSize returns the size of the batch after b, which is used up or nil.
func (b *batch) nextSize() int {
	switch {
	case b == nil:
		return 1
	case time.Since(b.fetched) < stockTime/3:
		return min(2*b.size, batchMax)
	}
	return b.size
}

func (s *stock) fetch(protocol string, from source, size int) *batch {
	request := append([]byte{byte(slices.Index(protocols, protocol)), byte(from.place), byte(size)}, from.task...)
	answer, err := s.parent.Call(sandbox.Message{Data: request})
	if err != nil {
		s.failed()
		return &batch{size: size, count: 1}
	}
	return &batch{sockets: answer.Files, fetched: time.Now(), size: size, count: int(answer.Data[0])}
}

func (s *stock) expire(from source, b *batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.batches[from] == b {
		closeAll(b.sockets...)
		delete(s.batches, from)
	}
}

// discard closes the unused sockets.
func (s *stock) discard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.batches {
		closeAll(b.sockets...)
	}
	clear(s.batches)
}

func (s *stock) close() {
	if s.parent != nil {
		s.parent.Close()
	}
}
