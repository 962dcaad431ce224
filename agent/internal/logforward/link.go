package logforward

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"warden"
	"warden/executor"
	"warden/internal/chans"
)

const (
	queueMax = 2 << 20  // bytes that a link holds before its feeds wait
	batchMax = 64 << 10 // bytes at which a batch is closed
	// linger is how long a link collects records before it writes them.
	linger = 2 * time.Millisecond
	// confirmPeriod is how often a link asks for acknowledgements while some are due.
	confirmPeriod = 20 * time.Millisecond
	// stallMax is how long a receiver may take no batch before that counts as a failure. The link
	// keeps the connection, because the receiver would lose what it has not read yet.
	stallMax  = 15 * time.Second
	redialMin = 250 * time.Millisecond
	redialMax = 4 * time.Second
)

// batch holds records that are written together.
type batch struct {
	records []byte
	reach   map[*feed]position // where the feeds are when the batch is delivered
	written bool               // whether the current connection has got all records
	end     int64              // the connection's offset after the written records
}

// link sends the records of one destination, over one connection at a time. It keeps each record
// until the receiver's kernel has acknowledged it.
type link struct {
	cancel  func()
	feeds   int            // guarded by Forwarder.mu, like zones and server
	zones   map[string]int // the number of feeds for each zone
	server  *net.TCPConn   // the latest connection to a syslog server, or nil
	logger  *slog.Logger
	queued  chan struct{} // signals a new batch; capacity 1
	written chan struct{} // signals a written batch; capacity 1

	mu      sync.Mutex // guards the fields below
	queue   []*batch
	taken   int           // the number of batches that the connection has got; they do not grow
	size    int           // bytes in queue
	room    chan struct{} // closed and replaced when size shrinks
	moved   time.Time     // since when the first batch has been waiting for the connection
	failure string        // why there is no connection, or ""
}

func newLink(cancel func(), logger *slog.Logger) *link {
	return &link{cancel: cancel, logger: logger, zones: map[string]int{},
		queued: make(chan struct{}, 1), written: make(chan struct{}, 1), room: make(chan struct{})}
}

// put queues a copy of the records, which bring a feed to its position. It waits while the queue is
// full, and fails only if ctx ends.
func (l *link) put(ctx context.Context, records []byte, fd *feed) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.size >= queueMax && ctx.Err() == nil {
		room := l.room
		l.mu.Unlock()
		_ = executor.Await(ctx, room) // the loop looks at ctx
		l.mu.Lock()
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(l.queue) == 0 {
		l.moved = time.Now()
	}
	if len(l.queue) == l.taken || len(l.queue[len(l.queue)-1].records) >= batchMax {
		l.queue = append(l.queue, &batch{reach: map[*feed]position{}})
		chans.Notify(l.queued)
	}
	b := l.queue[len(l.queue)-1]
	b.records, b.reach[fd], l.size = append(b.records, records...), fd.at, l.size+len(records)
	return nil
}

// end marks the end of a feed's log, which is delivered with the feed's last record. If that record
// is delivered already, the end needs no connection.
func (l *link) end(fd *feed) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fd.at.Done = true
	for _, b := range slices.Backward(l.queue) {
		if _, has := b.reach[fd]; has {
			b.reach[fd] = fd.at
			return
		}
	}
	fd.delivered.Store(new(fd.at))
	close(fd.done)
}

// run keeps a connection open until ctx ends. It calls broke after each failed dial and each
// connection. reset says that the receiver has dropped the connection with lines that it had
// acknowledged, but perhaps not read.
func (l *link) run(ctx context.Context, dial func() (connection, error), broke func(reset bool)) {
	for pause := redialMin; ctx.Err() == nil; pause = min(2*pause, redialMax) {
		c, err := dial()
		if err == nil {
			l.fail(nil)
			acknowledged, err := l.carry(ctx, c)
			broke(acknowledged > 0 && errors.Is(err, syscall.ECONNRESET))
			pause = redialMin
		} else if ctx.Err() == nil {
			l.fail(err)
			broke(false)
		}
		warden.Sleep(ctx, pause)
	}
}

// carry sends the queue on a connection until the connection or ctx ends, and closes the
// connection. It returns the number of bytes that count as delivered, and why the connection has
// ended.
func (l *link) carry(ctx context.Context, c connection) (delivered int64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var both sync.WaitGroup
	var writeErr, watchErr error
	both.Go(func() { defer cancel(); writeErr = l.write(ctx, c) })
	both.Go(func() { defer cancel(); watchErr = c.watch(ctx) })
	for ctx.Err() == nil {
		bytes, due := l.confirm(c.acknowledged())
		if delivered += bytes; !due {
			_ = executor.Await(ctx, l.written) // the loop looks at ctx
		}
		warden.Sleep(ctx, confirmPeriod)
	}
	last := c.acknowledged()
	c.close()
	both.Wait()
	// A receiver that resets the connection may not have read its last batches, so they are
	// repeated.
	if err = errors.Join(writeErr, watchErr); !errors.Is(err, syscall.ECONNRESET) {
		l.confirm(last)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.queue {
		b.written = false
	}
	l.taken = 0
	return delivered, err
}

// write writes each batch to the connection, until that fails or ctx ends.
func (l *link) write(ctx context.Context, c connection) error {
	for ctx.Err() == nil {
		l.mu.Lock()
		if l.taken == len(l.queue) {
			l.mu.Unlock()
			_ = executor.Await(ctx, l.queued) // the loop looks at ctx
			warden.Sleep(ctx, linger)
			continue
		}
		b := l.queue[l.taken]
		l.taken++
		l.mu.Unlock()
		end, err := c.write(b.records)
		if err != nil {
			return err
		}
		l.mu.Lock()
		b.written, b.end = true, end
		l.mu.Unlock()
		chans.Notify(l.written)
	}
	return nil
}

// confirm drops the batches that end at or before an offset of the connection, and tells their
// feeds. It returns their size, and whether more acknowledgements are due.
func (l *link) confirm(offset int64) (bytes int64, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.queue) > 0 && l.queue[0].written && l.queue[0].end <= offset {
		b := l.queue[0]
		for fd, at := range b.reach {
			if fd.delivered.Store(&at); at.Done {
				close(fd.done)
			}
		}
		l.queue[0] = nil
		l.queue, l.taken, l.size, l.moved = l.queue[1:], l.taken-1, l.size-len(b.records), time.Now()
		bytes += int64(len(b.records))
	}
	if bytes > 0 {
		close(l.room)
		l.room = make(chan struct{})
	}
	return bytes, l.taken > 0
}

// fail records the result of a dial, which may be a success.
func (l *link) fail(err error) {
	failure := reason(err)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case failure == l.failure:
	case err == nil:
		l.logger.Info("forwarding logs again")
		l.moved = time.Now()
	default:
		l.logger.Warn("cannot forward logs", "error", err)
	}
	l.failure = failure
}

// trouble returns why no records are delivered at present, or "".
func (l *link) trouble() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == "" && len(l.queue) > 0 && time.Since(l.moved) > stallMax {
		return "the receiver does not take the lines"
	}
	return l.failure
}
