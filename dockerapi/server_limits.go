package dockerapi

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/internal/chans"
)

// Limits of one request. docs/reference/docker-api.md lists them.
const (
	headerBytesMax = 64 << 10
	bodyBytesMax   = 2 << 20 // holds the largest config in base64
	bodyDepthMax   = 32
	// bodyValuesMax bounds the memory of a decoded body, in which "{}" can take 200 bytes. It is
	// enough for a service with the largest allowed number of ports.
	bodyValuesMax   = 32 << 10
	filterValuesMax = 1024
	pieceBytes      = 64 << 10 // the most that is written under one deadline
	refusedMax      = 64       // refused connections that a listener keeps open to tell them why
)

// timeouts holds how long a client may take.
type timeouts struct {
	header, body time.Duration // to send these parts of a request
	write        time.Duration // to read one piece of an answer
	stream       time.Duration // the same for logs and events, which may go to a pager
	idle         time.Duration // between two requests
	queue        time.Duration // to end one of its requests or connections when a new one waits
	detached     time.Duration // for a command to end after its client has detached
}

var defaultTimeouts = timeouts{header: 10 * time.Second, body: 30 * time.Second, write: 30 * time.Second, stream: 5 * time.Minute,
	idle: 2 * time.Minute, queue: 30 * time.Second, detached: time.Hour}

// holding is a kind of resource that a caller occupies for a while.
type holding int

const (
	heldConnections holding = iota
	heldRequests            // being answered; a request stops counting when it becomes a stream
	heldStreams
	holdings
)

// quotas holds the limits of each holding.
var quotas = [holdings]struct {
	noun           string
	total          int // for all callers of a server
	caller, reader int // for one caller, and for one caller of the read-only API
	// assured is what each caller gets even beyond the total, so that others cannot lock it out.
	assured int
}{
	heldConnections: {"connections", 4096, 1024, 32, 4},
	heldRequests:    {"requests in progress", 128, 32, 2, 2},
	heldStreams:     {"streams of events or logs", 1024, 256, 8, 2},
}

// A reader is a task that calls the read-only API. The daemon's work for a reader is not charged to
// the task's cgroup, so a reader's requests wait once the reader has used up its share of time.
const (
	readerDivisor  = 10          // One reader gets a tenth of a core,
	readersDivisor = 2           // and all readers of the process together get half of one.
	readerBurst    = time.Second // the work that a rested reader gets without waiting
	requestCost    = 500 * time.Microsecond
	connectionCost = 2 * time.Millisecond
	streamCost     = 5 * time.Millisecond
	// requestCostMax caps the cost of a request, whose duration may include waiting for its Source.
	requestCostMax = 500 * time.Millisecond
)

// readersWaiting counts the readers' requests that wait in settle. It is shared by all servers,
// because each task may have its own.
var readersWaiting atomic.Int64

// accounts counts what the callers of a server hold. The zero value is ready to use.
type accounts struct {
	mu    sync.Mutex // guards the fields below, and those of each account
	byID  map[string]*account
	total [holdings]int
}

// account counts what one caller holds.
type account struct {
	all    *accounts
	reader bool
	turns  chan struct{} // a semaphore, in front of which requests wait
	closed chan struct{} // signals that a connection has ended
	held   [holdings]int
	rested time.Time // when a reader will have its whole burst again
}

// admit is like connect, but slows a reader down. If the reader is at its limit, admit waits for
// another connection to end, so a burst of requests waits in the listener's queue and is not
// refused. This delays no other caller, because each reader has its own listener.
func (all *accounts) admit(ctx context.Context, c *Caller, patience time.Duration) (*account, error) {
	a, err := all.connect(c)
	for waits := a.reader; waits && err != nil; {
		select {
		case <-a.closed:
			a, err = all.connect(c)
		case <-ctx.Done():
			waits = false
		case <-time.After(patience):
			waits = false
		}
	}
	a.charge(connectionCost)
	a.settle(ctx)
	return a, err
}

// disconnect counts the end of a connection.
func (a *account) disconnect() {
	a.give(heldConnections)
	chans.Notify(a.closed)
}

// crowded reports whether the caller holds more than half of the connections that it may have. The
// server then closes each connection after its answer, so that idle ones do not keep new ones out.
func (a *account) crowded() bool {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	return a.held[heldConnections] > a.most(heldConnections)/2
}

// connect counts a new connection. It returns the caller's account even if it refuses.
func (all *accounts) connect(c *Caller) (*account, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	a := all.byID[c.ID]
	if a == nil {
		now := time.Now()
		maps.DeleteFunc(all.byID, func(_ string, a *account) bool { return a.held[heldConnections] == 0 && a.rested.Before(now) })
		if all.byID == nil {
			all.byID = map[string]*account{}
		}
		a = &account{all: all, reader: c.Control == nil, closed: make(chan struct{}, 1)}
		a.turns = make(chan struct{}, a.most(heldRequests))
		all.byID[c.ID] = a
	}
	return a, a.takeLocked(heldConnections)
}

func (a *account) most(h holding) int {
	if a.reader {
		return quotas[h].reader
	}
	return quotas[h].caller
}

func (a *account) take(h holding) error {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	return a.takeLocked(h)
}

func (a *account) takeLocked(h holding) error {
	switch q := quotas[h]; {
	case a.held[h] >= a.most(h):
		return a.tooMany(h)
	case a.held[h] >= q.assured && a.all.total[h] >= q.total:
		return dockerError(http.StatusTooManyRequests, "too many %s: the limit for all clients together is %d; try again later", q.noun, q.total)
	}
	a.held[h]++
	a.all.total[h]++
	return nil
}

func (a *account) tooMany(h holding) error {
	return dockerError(http.StatusTooManyRequests, "too many %s: the limit for one client is %d; end some of them, and try again", quotas[h].noun, a.most(h))
}

func (a *account) give(h holding) {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	a.held[h]--
	a.all.total[h]--
}

// begin waits until the caller may have another request answered. Unless begin fails, the caller
// must call end. A reader waits for as long as it takes, because the server itself holds up the
// reader's other requests.
func (a *account) begin(ctx context.Context, patience time.Duration) error {
	var tooLong <-chan time.Time
	if !a.reader {
		tooLong = time.After(patience)
	}
	select {
	case a.turns <- struct{}{}: // A free turn is taken even if the client has already hung up.
	default:
		select {
		case a.turns <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		case <-tooLong:
			return a.tooMany(heldRequests)
		}
	}
	a.settle(ctx)
	err := a.take(heldRequests)
	if err != nil {
		<-a.turns
	}
	return err
}

// end ends a request that has taken this much work.
func (a *account) end(work time.Duration) {
	a.charge(min(requestCostMax, work))
	a.give(heldRequests)
	<-a.turns
}

// charge counts work against a reader's share.
func (a *account) charge(work time.Duration) {
	if !a.reader {
		return
	}
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	if now := time.Now(); a.rested.Before(now) {
		a.rested = now
	}
	a.rested = a.rested.Add(work * time.Duration(max(readerDivisor, readersDivisor*(readersWaiting.Load()+1))))
}

// settle waits until a reader is within its share again, or ctx ends.
func (a *account) settle(ctx context.Context) {
	if !a.reader {
		return
	}
	a.all.mu.Lock()
	debt := time.Until(a.rested.Add(-readerDivisor * readerBurst))
	a.all.mu.Unlock()
	if debt > 0 {
		readersWaiting.Add(1)
		defer readersWaiting.Add(-1)
		warden.Sleep(ctx, debt)
	}
}
