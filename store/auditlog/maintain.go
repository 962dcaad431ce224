package auditlog

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warden"
)

const (
	checkEvery = time.Hour
	// After a round that leaves a gap, the pause doubles from mendPauseMin to mendPauseMax.
	mendPauseMin = 100 * time.Millisecond
	mendPauseMax = 10 * time.Second
)

// Maintain checks the segments at once and then each hour, and fills gaps from the other managers,
// until ctx ends. sources returns the other managers by name. changed is called after each attempt
// to fill gaps.
func (l *Log) Maintain(ctx context.Context, sources func() map[string]Source, changed func()) {
	var checker sync.WaitGroup
	defer checker.Wait()
	checker.Go(func() {
		for ok := true; ok; ok = warden.Sleep(ctx, checkEvery) {
			_ = l.Check(ctx) // Health reports what the check finds.
		}
	})
	var retry <-chan time.Time
	pause := mendPauseMin
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.gapFound:
		case <-retry:
		}
		if l.Mend(ctx, sources()) {
			retry, pause = nil, mendPauseMin
		} else {
			retry, pause = time.After(pause), min(2*pause, mendPauseMax)
		}
		changed()
	}
}

// Mend fetches as much of each gap as the sources have, the newest records first. For the rest, it
// looks for files that were put back. It reports whether no gap remains. Health says why a gap
// remains.
func (l *Log) Mend(ctx context.Context, sources map[string]Source) bool {
	names := slices.Sorted(maps.Keys(sources))
	below := l.Size() + 1 // the gaps from this record on were tried
	for ctx.Err() == nil {
		gaps := l.Health().Gaps
		open := slices.DeleteFunc(slices.Clone(gaps), func(g Gap) bool { return g.To >= below })
		if len(open) == 0 {
			return len(gaps) == 0
		}
		g := open[len(open)-1]
		fetched, obstacle := l.fetchFromAny(ctx, g, names, sources)
		if !fetched && ctx.Err() == nil {
			l.lookAgain(ctx, g)
			l.remains(g, obstacle)
			below = g.From
		}
	}
	return false
}

// fetchFromAny asks the sources in the order of names, and moves the one that helps to the front.
// If none helps, obstacle is the error of a source that may still have the records, or nil.
func (l *Log) fetchFromAny(ctx context.Context, g Gap, names []string, sources map[string]Source) (fetched bool, obstacle error) {
	for i, name := range names {
		err := l.Fetch(ctx, g, sources[name])
		switch warden.CodeOf(err) {
		case "":
			l.cfg.Logger.Info("fetched a missing segment of the audit log", "manager", name, "to", g.To)
			names[0], names[i] = name, names[0]
			return true, nil
		case warden.CodeNotFound:
		case warden.CodeUnauthentic:
			l.cfg.Logger.Warn("refused the audit records of another manager", "manager", name, "from", g.From, "to", g.To, "error", err)
			fallthrough
		default:
			obstacle = warden.Wrap("fetching from "+name, err)
		}
	}
	return false, obstacle
}

// lookAgain checks the files that could hold records of the gap.
func (l *Log) lookAgain(ctx context.Context, g Gap) {
	firsts, _ := l.candidates() // It fails only after Close.
	for _, first := range slices.Backward(firsts) {
		if first <= g.To {
			_ = l.checkSegment(ctx, first) // After an error, the gap remains.
		}
		if first <= g.From {
			return
		}
	}
}

// remains notes why a gap was not filled. Without an obstacle, the gap is lost.
func (l *Log) remains(g Gap, obstacle error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.health.Gaps, func(other Gap) bool { return other.To == g.To })
	if i < 0 {
		return
	}
	gap := &l.health.Gaps[i]
	if obstacle == nil && !gap.Lost {
		l.cfg.Logger.Error("no manager can supply a range of the audit log", "from", gap.From, "to", gap.To)
	}
	gap.Lost, gap.Obstacle = obstacle == nil, ""
	if obstacle != nil {
		gap.Obstacle = warden.Cut(obstacle.Error(), 256)
	}
}
