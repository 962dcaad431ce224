package liveness

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/store"
	"warden/store/rafttransport"
)

// Raft is the part of the store that Clocks needs to list the managers and to hand leadership over.
type Raft interface {
	Configuration() ([]store.Member, error)
	IsLeader() bool
	TransferLeadershipTo(ctx context.Context, id string) error
}

// Clocks tracks the clocks of the other managers, which this manager polls while it leads. Safe for
// concurrent use.
type Clocks struct {
	self   string // node ID
	read   func() Reading
	logger *slog.Logger

	mu      sync.Mutex       // guards all below; not held across I/O
	heard   map[string]heard // by node ID
	changed chan struct{}    // closed and replaced by each call of Hear
}

// NewClocks returns the Clocks of the manager self. read returns this manager's time, and is called
// with a lock held. Use OwnClock for the host's clock.
func NewClocks(self string, read func() Reading, logger *slog.Logger) *Clocks {
	return &Clocks{self: self, read: read, logger: logger, heard: map[string]heard{}, changed: make(chan struct{})}
}

// OwnClock returns a function that reads this host's clocks.
func OwnClock() func() Reading {
	start := time.Now()
	return func() Reading {
		now := time.Now()
		return Reading{Wall: now.UnixNano(), Mono: now.Sub(start)}
	}
}

// Time returns the wall time that this manager reports to other managers.
func (c *Clocks) Time() time.Time { return time.Unix(0, c.Read().Wall) }

// Read returns the current reading of this manager's clocks.
func (c *Clocks) Read() Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.read()
}

// Hear records the wall time that the manager id has answered. asked is this manager's reading from
// when it sent the request. The answer is dated to the middle of the round trip, so it is off by at
// most half of the round trip. Hear reports whether that manager's clock was known before.
func (c *Clocks) Hear(id string, wall int64, asked Reading) (before bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.read()
	_, before = c.heard[id]
	half := (at.Mono - asked.Mono) / 2
	c.heard[id] = heard{wall: wall, at: Reading{Wall: at.Wall - int64(half), Mono: at.Mono - half}}
	close(c.changed)
	c.changed = make(chan struct{})
	return before
}

// agreed returns this manager's time, and an error from agreement unless a majority of the voters
// agrees with that time. With an error, successor is a voter that a majority agrees with, or "".
// The channel changed is closed when the result may have changed.
func (c *Clocks) agreed(voters []string) (now time.Time, successor string, changed <-chan struct{}, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.read()
	successor, err = agreement(c.self, voters, c.heard, at)
	return time.Unix(0, at.Wall), successor, c.changed, err
}

// Skew returns how far the clock of the manager id is ahead of this manager's, or 0 and false if
// that is not known.
func (c *Clocks) Skew(id string) (d time.Duration, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h, ok := c.heard[id]; ok {
		if d, known = h.skew(c.read()); known {
			return d, true
		}
	}
	return 0, false
}

// Near reports whether the clock of the manager id is known to be within SkewMax of this manager's.
func (c *Clocks) Near(id string) bool {
	skew, known := c.Skew(id)
	return known && skew.Abs() <= warden.SkewMax
}

// voters returns the IDs of raft's voters.
func voters(r Raft) (ids []string, err error) {
	members, err := r.Configuration()
	for _, member := range members {
		if member.Voter {
			ids = append(ids, member.ID)
		}
	}
	return ids, err
}

// Check returns an error if this manager cannot timestamp commands, because no majority is known to
// agree with its clock. Errors: CodeClock, CodeUnavailable.
func (c *Clocks) Check(r Raft) error {
	ids, err := voters(r)
	if err == nil {
		_, _, _, err = c.agreed(ids)
	}
	return err
}

// CommandTime returns the timestamp for a new command. It implements store.Config.CommandTime. If
// the leader was just elected or its clock was just set, it waits up to LeasePush for the other
// managers to report their time.
func (c *Clocks) CommandTime(ctx context.Context, r Raft) (time.Time, error) {
	var patience, look <-chan time.Time
	for {
		ids, err := voters(r)
		if err != nil {
			return time.Time{}, err
		}
		now, _, changed, err := c.agreed(ids)
		if warden.CodeOf(err) != warden.CodeUnavailable || !r.IsLeader() {
			return now, err
		}
		if patience == nil {
			p, l := time.NewTimer(warden.LeasePush), time.NewTicker(warden.ReportPeriod/20)
			defer p.Stop()
			defer l.Stop()
			patience, look = p.C, l.C
		}
		select {
		case <-changed:
		case <-look: // Leadership or the voters may have changed.
		case <-patience:
			return now, err
		case <-ctx.Done():
			return now, err
		}
	}
}

// Dial opens a connection on which a manager can be asked for its time repeatedly.
type Dial func(ctx context.Context, id string) (*rafttransport.Clock, error)

// Ask polls all other members of raft for their time until ctx ends, each on a separate connection.
// It calls met when a member answers for the first time. If r has the method MemberChanges of
// store.Store, Ask learns of new members from there, and rarely looks for them itself.
func (c *Clocks) Ask(ctx context.Context, r Raft, dial Dial, met func()) {
	asked := map[string]context.CancelFunc{}
	var wg sync.WaitGroup
	defer wg.Wait()
	var changed <-chan struct{}
	period := warden.ReportPeriod / 10
	if s, ok := r.(interface{ MemberChanges() <-chan struct{} }); ok {
		changed, period = s.MemberChanges(), 5*warden.ReportPeriod
	}
	tick := time.NewTicker(period)
	defer tick.Stop()
	for {
		members, err := r.Configuration()
		if err == nil {
			gone := maps.Clone(asked)
			for _, member := range members {
				delete(gone, member.ID)
				if asked[member.ID] == nil && member.ID != c.self {
					mctx, cancel := context.WithCancel(ctx)
					asked[member.ID] = cancel
					wg.Go(func() { c.ask(mctx, member.ID, dial, met) })
				}
			}
			for id, cancel := range gone {
				cancel()
				delete(asked, id)
			}
		}
		select {
		case <-ctx.Done():
			return // The polling goroutines end with ctx too.
		case <-changed:
		case <-tick.C:
		}
	}
}

// ask polls one manager every ReportPeriod. After a failure it retries sooner, with a backoff that
// grows to ReportPeriod.
func (c *Clocks) ask(ctx context.Context, id string, dial Dial, met func()) {
	const soon = warden.ReportPeriod / 10
	retry := soon
	var clock *rafttransport.Clock
	defer func() {
		if clock != nil {
			clock.Close()
		}
	}()
	for ctx.Err() == nil {
		var err error
		if clock == nil {
			clock, err = dial(ctx, id)
		}
		var wall int64
		asked := c.Read()
		if err == nil {
			wall, err = clock.Wall(ctx)
		}
		wait := warden.ReportPeriod
		if err != nil {
			c.logger.Debug("failed to ask a manager for its time", "node_id", id, "error", err)
			if clock != nil {
				clock.Close()
				clock = nil
			}
			wait, retry = retry, min(2*retry, warden.ReportPeriod)
		} else {
			retry = soon
			if !c.Hear(id, wall, asked) {
				met()
			}
		}
		warden.Sleep(ctx, wait)
	}
}

// Yield hands leadership over if two consecutive checks find that a majority of the managers agrees
// on a different time. After a failed transfer it tries the next candidate, because a manager that
// reports its time may still be unable to lead. Yield returns when ctx ends.
func (c *Clocks) Yield(ctx context.Context, r Raft) {
	tick := time.NewTicker(warden.ReportPeriod)
	defer tick.Stop()
	before, failed := "", ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		ids, err := voters(r)
		if err != nil {
			continue
		}
		next := slices.Index(ids, failed) + 1
		_, to, _, err := c.agreed(slices.Concat(ids[next:], ids[:next]))
		if to == "" || before == "" {
			before = to
			continue
		}
		before = ""
		c.logger.Warn("handing leadership over: the clocks of a majority of the managers differ from this one's", "to", to, "reason", err)
		tctx, cancel := context.WithTimeout(ctx, 2*warden.ReportPeriod)
		if err := r.TransferLeadershipTo(tctx, to); err != nil && ctx.Err() == nil {
			c.logger.Warn("failed to hand leadership over", "to", to, "error", err)
			failed = to
		}
		cancel()
	}
}
