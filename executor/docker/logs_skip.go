package docker

import (
	"bufio"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/moby/moby/client"

	"warden/executor"
	"warden/taskspec"
)

// A followed stream has all lines that were written before it was opened. After those, the engine
// can skip files that it still has, and does not tell its client:
//
//   - At the end of a file, the engine goes on with the newest file, however many rotations there
//     have been. This hits a reader that is behind.
//   - Docker 20.10 misses a rotation that happens while it sends the old lines. The stream is then
//     silent until the next rotation, and lacks the file in between.
//
// Wherever one of these is possible, the reader compares the stream with the end of the log, which
// is cheap to get. If lines are missing or the end is too short to tell, it opens a new stream.

const (
	// writeRate is about the most bytes that a task can add to an engine's log in a second.
	writeRate = 25_000_000
	// quietMin is how long a new stream may be silent before it is compared with the log.
	quietMin = time.Second
	// endLines is the number of lines at the end of the log that a comparison reads.
	endLines = 100
)

// errSkipped means that a stream may lack lines, and that a new stream must replace it.
var errSkipped = errors.New("the engine may have skipped a file of the log")

// skipWatch watches one followed stream for skipped files.
type skipWatch struct {
	ctx    context.Context // of the stream
	end    func()          // ends the stream with errSkipped
	t      *task
	quiet  time.Duration
	fill   time.Duration // the shortest time in which the task can fill a file
	opened time.Time
	live   time.Time // when the first line came that is newer than the stream; zero before that
	came   time.Time // when the previous line came
}

func newSkipWatch(ctx context.Context, t *task, quiet time.Duration, end func()) *skipWatch {
	size := taskspec.LogLimits{FileBytes: t.record.LogFileSize}.OrDefaults().FileBytes
	return &skipWatch{ctx: ctx, end: end, t: t, quiet: quiet, opened: time.Now(),
		fill: time.Duration(float64(size) / writeRate * float64(time.Second))}
}

// young reports whether the engine may not have watched for rotations yet at this time.
func (w *skipWatch) young(at time.Time) bool { return w.live.IsZero() || at.Before(w.live) }

// await waits for more of the stream, which has been read up to the time last. It ends a young
// stream that stays silent while the log goes on.
func (w *skipWatch) await(in *bufio.Reader, last time.Time) {
	if !last.IsZero() && w.young(last) {
		defer time.AfterFunc(w.quiet, func() { w.compare(later(last, w.opened), time.Now().Add(-w.quiet/2)) }).Stop()
		_, _ = in.Peek(1) // The next read meets the same error.
	}
}

// skipped reports whether lines may be missing between the times of the last line and the next one.
// It has then ended the stream.
func (w *skipWatch) skipped(last, next time.Time) bool {
	pause, lag, young := next.Sub(last), w.came.Sub(last), w.young(last)
	if w.came = time.Now(); !next.After(w.opened) {
		return false
	}
	if w.live.IsZero() {
		w.live = w.came
	}
	// A reader that was behind by a file has got the last line at about the time of the next one,
	// or later.
	return !last.IsZero() && pause >= w.fill && (young || lag >= pause/2) && w.compare(last, next)
}

// compare ends the stream and returns true if the log may have a line between two times.
func (w *skipWatch) compare(after, before time.Time) bool {
	between := false
	end := &logReader{t: w.t, since: after.Add(1), f: func(l executor.Line) error {
		between = between || l.Time.Before(before)
		return nil
	}}
	end.options = client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Tail: strconv.Itoa(endLines)}
	lines, err := end.read(w.ctx)
	if err == nil && !between && lines < endLines {
		return false
	}
	w.end()
	return true
}
