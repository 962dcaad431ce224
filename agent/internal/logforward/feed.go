package logforward

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// A log has no line numbers, and its reader says nothing when it skips a file that was rotated
// away. A feed therefore looks at the log's oldest line now and then. If that line is older than
// the place where the feed was at its previous look, no unread file has been deleted. Otherwise the
// feed reports that lines may be missing.

const (
	// lineCost is about the number of bytes that a log file needs for a line, besides its text.
	lineCost = 30
	// A feed counts as behind if its line is older than lagMax. Such a feed looks for gaps at this
	// interval.
	lagMax = time.Second
	// clockStep is how far the node's clock can be set back without a loss of lines.
	clockStep = time.Hour
	// readPause is the pause after an error of the log, such as an engine that is down.
	readPause = 5 * time.Second
)

// position is a place in a log. Times are in nanoseconds since 1970.
type position struct {
	Time   int64 // the time of the last line; 0 before the first line
	Run    int   // how many lines in a row have had this time
	Oldest int64 // the time of the log's oldest line at the last look
	Since  int64 `json:",omitempty"` // the destination expects all lines from this time on
	Done   bool  `json:",omitempty"` // the log has ended here
}

// pass moves the position over a line.
func (p *position) pass(l executor.Line) {
	if at := l.Time.UnixNano(); at != p.Time {
		p.Time, p.Run = at, 0
	}
	p.Run++
}

// feed reads the log of one task, and queues its lines on the link of one destination.
type feed struct {
	log       Log
	limits    taskspec.LogLimits
	link      *link
	logger    *slog.Logger
	noteGap   func()
	reset     time.Time                // see source.Reset
	cancel    func()                   // ends the feed
	abandon   func()                   // ends the reading, because the log is being deleted
	delivered atomic.Pointer[position] // set by the link
	done      chan struct{}            // closed by the link when delivered is Done

	// Only run uses the fields below.
	format    *format
	records   []byte    // reused for each line
	at        position  // the last line that was queued
	safe      int64     // lines up to this time were read, or their loss was reported
	unchecked int64     // bytes of the log that were read since the last look
	looked    time.Time // when the last look was
	cutShort  bool      // a gap has taken the place of the log's end
}

// run returns when the log's end is delivered, or ctx ends. If only reading ends, run reports the
// rest of the log as a gap.
func (fd *feed) run(ctx, reading context.Context) {
	err := reading.Err()
	for reading.Err() == nil {
		if err = fd.read(reading); err == nil {
			break
		}
		if reading.Err() == nil {
			fd.logger.Warn("could not read a log that is forwarded", "error", err)
			warden.Sleep(reading, readPause)
		}
	}
	switch fd.cutShort = err != nil; {
	case ctx.Err() != nil:
		return
	case !fd.reset.IsZero():
		err = fd.report(ctx, "the receiver reset the connection at "+fd.reset.UTC().Format(stampLayout)+
			", so the last lines that the node sent on it may be missing")
	case fd.cutShort:
		err = fd.gap(ctx, "the task was removed before the node could send them", fd.at.Time, 0)
	}
	if err == nil {
		fd.link.end(fd)
		_ = executor.Await(ctx, fd.done) // Either way, the feed is over.
	}
}

// read queues the lines after fd.at, and returns nil at the end of the log.
func (fd *feed) read(ctx context.Context) error {
	options, from, skipping := executor.LogOptions{Follow: true, Tail: -1}, fd.at, false
	if from.Time != 0 {
		fd.safe = max(fd.safe, from.Time)
		if err := fd.look(ctx); err != nil {
			return err
		}
		// If a rotation has taken some of the lines with that time, from.Run counts too many.
		skipping = fd.at.Oldest < from.Time || fd.at.Oldest == from.Oldest
		options.Since = time.Unix(0, from.Time).Add(-clockStep)
	}
	var seen position
	err := fd.log.Logs(ctx, options, func(l executor.Line) error {
		if skipping {
			seen.pass(l)
			if skipping = seen.Time < from.Time || seen.Time == from.Time && seen.Run < from.Run; seen.Time <= from.Time {
				return nil
			}
		}
		return fd.take(ctx, l)
	})
	if err != nil || fd.unchecked == 0 {
		return err
	}
	return fd.look(ctx)
}

// take queues a line. It looks for a gap first if enough of the log has passed, or the feed is
// behind.
func (fd *feed) take(ctx context.Context, l executor.Line) (err error) {
	switch now := time.Now(); {
	case fd.at.Time == 0:
		err = fd.begin(ctx, l)
	case fd.unchecked > fd.kept()/4, now.Sub(l.Time) > lagMax && now.Sub(fd.looked) > lagMax:
		err = fd.look(ctx)
	}
	// A task that prints this note only casts doubt on its own log, as it can with a flood.
	if err == nil && l.Stderr && bytes.HasPrefix(l.Data, []byte(executor.DiskFullNote)) {
		err = fd.gap(ctx, "the node's disk was full", fd.at.Time, l.Time.UnixNano())
	}
	if err != nil {
		return err
	}
	before := fd.at
	fd.at.pass(l)
	fd.unchecked += int64(len(l.Data)) + lineCost
	fd.records = fd.format.line(fd.records[:0], l)
	if err = fd.link.put(ctx, fd.records, fd); err != nil {
		fd.at = before
	}
	return err
}

// kept returns the size of a log that has just lost a file, or else of the log's only file.
func (fd *feed) kept() int64 { return fd.limits.FileBytes * max(1, int64(fd.limits.Files)-1) }

// errEnough ends a call of Logs early.
var errEnough = errors.New("read enough of the log")

// scan calls more with each line that the log has now, until more returns false.
func (fd *feed) scan(ctx context.Context, more func(executor.Line) bool) error {
	err := fd.log.Logs(ctx, executor.LogOptions{Tail: -1}, func(l executor.Line) error {
		if more(l) {
			return nil
		}
		return errEnough
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// begin looks for a gap before the first line. Unless an earlier daemon has seen the log's oldest
// line, only the log's size can tell that the log may have lost its beginning.
func (fd *feed) begin(ctx context.Context, first executor.Line) error {
	seen := fd.at.Oldest
	fd.safe, fd.at.Oldest, fd.looked = first.Time.UnixNano(), first.Time.UnixNano(), time.Now()
	switch {
	case seen == 0: // The link has nothing of this feed yet, so it does not set delivered.
		fd.delivered.Store(new(fd.at))
	case seen != fd.safe:
		return fd.gap(ctx, rotated, 0, fd.safe)
	}
	if fd.safe <= fd.at.Since {
		return nil
	}
	room := fd.kept() * 9 / 10
	err := fd.scan(ctx, func(l executor.Line) bool {
		room -= int64(len(l.Data)) + lineCost
		return room > 0
	})
	if err != nil || room > 0 {
		return err
	}
	return fd.gap(ctx, rotated, fd.at.Since, fd.safe)
}

const rotated = "the log was rotated faster than the node could send it"

// look reports a gap if the log has lost the lines at fd.safe.
func (fd *feed) look(ctx context.Context) error {
	oldest := time.Now().UnixNano() // An empty log has lost all its lines.
	if err := fd.scan(ctx, func(l executor.Line) bool { oldest = l.Time.UnixNano(); return false }); err != nil {
		return err
	}
	if oldest != fd.at.Oldest && oldest >= fd.safe {
		if err := fd.gap(ctx, rotated, fd.safe, oldest); err != nil {
			return err
		}
	}
	fd.safe, fd.at.Oldest, fd.unchecked, fd.looked = max(fd.safe, fd.at.Time, oldest), oldest, 0, time.Now()
	return nil
}

// gap reports that lines between two times may be missing. A time of 0 leaves that side open.
func (fd *feed) gap(ctx context.Context, why string, from, to int64) error {
	stamp := func(ns int64, open string) string {
		if ns == 0 {
			return open
		}
		return time.Unix(0, ns).UTC().Format(stampLayout)
	}
	return fd.report(ctx, fmt.Sprintf("lines from %s to %s may be missing: %s", stamp(from, "the start"), stamp(to, "the end"), why))
}

// report queues a record of the stream of gaps.
func (fd *feed) report(ctx context.Context, text string) error {
	fd.noteGap()
	return fd.link.put(ctx, fd.format.gap(nil, text), fd)
}
