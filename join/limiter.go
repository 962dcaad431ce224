package join

import (
	"container/list"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"warden"
)

// Limits on attempts at the join door. They are high enough for a whole cluster to join from behind
// one address. They limit the manager's work rather than guessing, since a token's secret has 128
// bits.
const (
	failuresPerAddress = 128 // burst size; refills by failureRate each second
	failureRate        = 2
	failuresInTotal    = 1024
	failureRateTotal   = 20
	pendingPerAddress  = 128 // concurrent attempts that have not proven their token yet
	pendingInTotal     = 1024
	provenInTotal      = 2048 // concurrent attempts that have proven their token
	addressesMax       = 4096 // tracked addresses; must exceed pendingInTotal
)

// Limiter limits failed and unfinished attempts to join, per address and in total. IPv6 addresses
// are grouped by their /64. To bound its memory, it forgets the least recently seen address that
// has no pending attempt.
//
// Once an attempt has proven its token, it stops counting against its address. From then on any
// delay is the manager's, and a rack behind one address can have many such attempts at once.
//
// The caller passes the time. Safe for concurrent use.
type Limiter struct {
	mu      sync.Mutex // guards the fields below; never held while blocking
	total   bucket
	atWork  int                            // attempts in progress that have proven their token
	entries map[netip.Prefix]*list.Element // elements are *entry
	order   *list.List                     // most recently seen first
}

type entry struct {
	key netip.Prefix
	bucket
}

// bucket counts the attempts of one address, or of all.
type bucket struct {
	failures *rate.Limiter
	pending  int
}

// NewLimiter returns an empty limiter.
func NewLimiter() *Limiter {
	return &Limiter{
		total:   bucket{failures: rate.NewLimiter(failureRateTotal, failuresInTotal)},
		entries: map[netip.Prefix]*list.Element{},
		order:   list.New(),
	}
}

// Allow returns nil if an attempt from ip may begin, and otherwise CodeLimited with a hint. It is
// cheap and does not count the attempt, so the door can call it before the handshake.
func (l *Limiter) Allow(ip netip.Addr, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.allow(ip, now)
}

// Failed counts an attempt that failed before it reached Serve, such as an aborted handshake. Serve
// counts its own failures.
func (l *Limiter) Failed(ip netip.Addr, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fail(ip, now)
}

// begin is like Allow, but also counts the attempt as in progress until end is called.
func (l *Limiter) begin(ip netip.Addr, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.allow(ip, now); err != nil {
		return err
	}
	l.entry(ip).pending++
	l.total.pending++
	return nil
}

// proven records that a pending attempt has proven its token. Errors: CodeLimited.
func (l *Limiter) proven(ip netip.Addr) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.atWork >= provenInTotal {
		return warden.Hint(warden.Errorf(warden.CodeLimited, "trying to join", "too many nodes are joining through this manager"), "try another manager, or wait a second")
	}
	l.entry(ip).pending--
	l.total.pending--
	l.atWork++
	return nil
}

func (l *Limiter) end(ip netip.Addr, now time.Time, proven, failed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if proven {
		l.atWork--
	} else {
		l.entry(ip).pending--
		l.total.pending--
	}
	if failed {
		l.fail(ip, now)
	}
}

func (l *Limiter) fail(ip netip.Addr, now time.Time) {
	l.entry(ip).failures.AllowN(now, 1)
	l.total.failures.AllowN(now, 1)
}

func (l *Limiter) allow(ip netip.Addr, now time.Time) error {
	const op = "trying to join"
	if l.total.failures.TokensAt(now) < 1 || l.total.pending >= pendingInTotal {
		return warden.Hint(warden.Errorf(warden.CodeLimited, op, "too many attempts at this manager"), "try another manager, or wait a minute")
	}
	e, ok := l.entries[keyOf(ip)]
	if !ok {
		return nil
	}
	if b := e.Value.(*entry); b.failures.TokensAt(now) < 1 || b.pending >= pendingPerAddress {
		return warden.Hint(warden.Errorf(warden.CodeLimited, op, "too many attempts from this address"), "try again in a minute")
	}
	return nil
}

// entry returns the entry for ip and marks it as most recently seen. If there is none, it creates
// one, and evicts old entries as needed.
func (l *Limiter) entry(ip netip.Addr) *entry {
	key := keyOf(ip)
	if e, ok := l.entries[key]; ok {
		l.order.MoveToFront(e)
		return e.Value.(*entry)
	}
	for e := l.order.Back(); e != nil && l.order.Len() >= addressesMax; {
		before := e.Prev()
		if old := e.Value.(*entry); old.pending == 0 {
			l.order.Remove(e)
			delete(l.entries, old.key)
		}
		e = before
	}
	b := &entry{key: key, bucket: bucket{failures: rate.NewLimiter(failureRate, failuresPerAddress)}}
	l.entries[key] = l.order.PushFront(b)
	return b
}

func keyOf(ip netip.Addr) netip.Prefix {
	ip = ip.Unmap().WithZone("")
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	p, _ := ip.Prefix(bits) // the zero Prefix for the zero Addr
	return p
}
