package dockerapi

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"warden"
)

// Limits of one request. docs/docker-api.md lists them.
const (
	headerBytesMax = 64 << 10
	bodyBytesMax   = 2 << 20 // holds the largest config in base64
	bodyDepthMax   = 32
	// bodyValuesMax bounds the memory of a decoded body, in which "{}" can take 200 bytes. It holds
	// the most ports that a service may have.
	bodyValuesMax   = 32 << 10
	filterValuesMax = 1024
	pieceBytes      = 64 << 10 // the most that is written under one deadline
	refusedMax      = 64       // refused connections of a listener that have not asked anything yet
)

// timeouts holds how long a client may take.
type timeouts struct {
	header, body time.Duration // to send these parts of a request
	write        time.Duration // to read one piece of an answer
	stream       time.Duration // the same for logs and events, which may go to a pager
	idle         time.Duration // between two requests
	queue        time.Duration // for its other requests to make room for a new one
}

var defaultTimeouts = timeouts{header: 10 * time.Second, body: 30 * time.Second, write: 30 * time.Second, stream: 5 * time.Minute, idle: 2 * time.Minute, queue: 30 * time.Second}

// holding is something that a caller holds for a while.
type holding int

const (
	heldConnections holding = iota
	heldRequests            // being answered; a request stops counting when it becomes a stream
	heldStreams
	holdings
)

// quotas says how much of each holding there is.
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

// A caller of the read-only API is a task, and its work is not charged to its own cgroup. Its
// requests therefore wait once it has used up its share of time.
const (
	readerShare    = 10          // One reader gets a tenth of a core,
	readersShare   = 2           // and all readers of the process together get half of one.
	readerBurst    = time.Second // the work that a rested reader gets without waiting
	requestCost    = 500 * time.Microsecond
	connectionCost = 2 * time.Millisecond
	streamCost     = 5 * time.Millisecond
	// requestCostMax keeps a request that has waited for its Source from being charged for that.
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
	held   [holdings]int
	rested time.Time // when a reader will have its whole burst again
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
		a = &account{all: all, reader: c.Control == nil}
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
// must call end.
func (a *account) begin(ctx context.Context, patience time.Duration) error {
	select {
	case a.turns <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(patience):
		return a.tooMany(heldRequests)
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
	a.rested = a.rested.Add(work * time.Duration(max(readerShare, readersShare*(readersWaiting.Load()+1))))
}

// settle waits until a reader is within its share again, or ctx ends.
func (a *account) settle(ctx context.Context) {
	if !a.reader {
		return
	}
	a.all.mu.Lock()
	debt := time.Until(a.rested.Add(-readerShare * readerBurst))
	a.all.mu.Unlock()
	if debt > 0 {
		readersWaiting.Add(1)
		defer readersWaiting.Add(-1)
		warden.Sleep(ctx, debt)
	}
}
