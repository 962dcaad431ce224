package docker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/internal/chans"
	"warden/taskspec"
)

// Limits for reading logs.
const (
	frameHead = 8       // size of a frame's header, in bytes
	frameMax  = 1 << 20 // maximum size of a frame, in bytes
	// pieceSize is the size in bytes at which the engine splits long lines. Docker 20.10 omits the
	// newline after the last piece of such a line.
	pieceSize  = 16 << 10
	resumeMin  = 50 * time.Millisecond // first pause before reopening a broken stream
	resumeMax  = 5 * time.Second
	followTime = 24 * time.Hour // maximum duration of one stream
)

// logConfig returns the engine's settings for a log with these limits. The files are not
// compressed, because they would expand beyond the limits when they are read.
func logConfig(limits taskspec.LogLimits) container.LogConfig {
	limits = limits.OrDefaults()
	return container.LogConfig{Type: "local", Config: map[string]string{"max-size": fmt.Sprint(limits.FileBytes), "max-file": fmt.Sprint(limits.Files), "compress": "false"}}
}

// Logs calls f with each line of the task's output. The engine splits long lines at the same length
// as executor.Line requires. If the stream breaks while the task is running, for example because
// the engine restarts, Logs resumes where it stopped. It does the same if the engine skips a file;
// see logs_skip.go. After Remove, the log is empty. Errors: CodeUnavailable if the engine is
// unreachable and o.Follow is false.
func (t *task) Logs(ctx context.Context, o executor.LogOptions, f func(executor.Line) error) error {
	op := "reading the log of task " + t.id
	if o.Tail > warden.TailLogMax {
		return warden.Errorf(warden.CodeInvalid, op, "ask for at most %d lines, or for all", warden.TailLogMax)
	}
	if o.Tail == 0 && !o.Follow {
		return nil
	}
	r := &logReader{t: t, options: client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Follow: o.Follow, Tail: "all"}, f: f}
	r.since, r.quiet = o.Since, quietMin
	if o.Tail >= 0 {
		r.options.Tail = strconv.FormatInt(o.Tail, 10)
	}
	if !o.Since.IsZero() {
		r.options.Since = sinceText(o.Since)
	}
	if o.Tail == 0 {
		// Deliver every line from this moment on, even if the engine is slow to open the stream.
		r.cursor.begin(time.Now())
	}
	for backoff := resumeMin; ; backoff = min(2*backoff, resumeMax) {
		// Check before reading: if the task has already ended, this read returns the complete log.
		over := t.hasEnded()
		read, err := r.read(ctx)
		switch {
		case r.stopped != nil:
			return r.stopped
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errSkipped):
			continue
		// The container has been removed or is being removed.
		case warden.CodeOf(err) == warden.CodeNotFound, warden.CodeOf(err) == warden.CodeConflict:
			return r.readSaved(o)
		case err == nil && (!o.Follow || over), err != nil && !o.Follow, err != nil && over:
			return warden.Wrap(op, err)
		}
		if read > 0 {
			backoff = resumeMin
		}
		wait := time.NewTimer(backoff)
		select {
		case <-t.done:
		case <-wait.C:
		case <-ctx.Done():
		}
		wait.Stop()
	}
}

// sinceText formats a time for the engine's "since" option.
func sinceText(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }

func (t *task) hasEnded() bool { return chans.IsClosed(t.done) }

// logReader reads one container's log, across several streams if a stream breaks.
type logReader struct {
	t       *task
	options client.ContainerLogsOptions
	f       func(executor.Line) error
	stopped error       // the error that f returned
	goesOn  [2]bool     // for stdout and stderr: whether the last piece ended mid-line
	idle    *time.Timer // cancels a silent stream unless the log is being followed

	cursor logCursor // behind the lines that were passed to f
	since  time.Time // older lines are skipped
	before int64     // in a saved log: how many lines come before the tail

	skips *skipWatch    // nil unless the current stream is followed
	quiet time.Duration // the silence after which skips checks a new stream
}

// read reads one stream to its end and returns the number of lines that it passed to f. With
// options.Follow, the stream ends when the task or the engine stops, or with errSkipped.
func (r *logReader) read(ctx context.Context) (lines int, err error) {
	const op = "reading the engine's log"
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if r.options.Follow {
		r.skips = newSkipWatch(ctx, r.t, r.quiet, func() { cancel(errSkipped) })
	} else {
		r.idle = time.AfterFunc(workTime, func() { cancel(nil) })
		defer r.idle.Stop()
	}
	if r.resume() {
		r.options.Since, r.options.Tail = sinceText(r.since), "all"
	}
	err = r.t.e.engine.call(ctx, followTime, op, func(ctx context.Context, cli *client.Client) error {
		stream, err := cli.ContainerLogs(ctx, r.t.record.Container, r.options)
		if err != nil {
			return err
		}
		defer stream.Close()
		if lines, err = r.frames(stream); r.stopped != nil {
			return nil // the error came from f, not from the engine
		}
		return err
	})
	if r.skips = nil; context.Cause(ctx) == errSkipped {
		if lines == 0 { // The engine may have been silent because it takes long to find r.since.
			r.quiet *= 2
		}
		return lines, errSkipped
	}
	return lines, err
}

// resume prepares for a stream that repeats the log from r.since on. It returns false if the reader
// has no position in the log yet.
func (r *logReader) resume() bool {
	since := r.cursor.resume()
	r.since = later(r.since, since)
	return !since.IsZero()
}

// frames parses the engine's stream and passes its lines to f. Each frame has the header "<1 or 2>
// 0 0 0 <length, 4 bytes>" and the body "<time> <piece of a line>".
func (r *logReader) frames(stream io.Reader) (lines int, err error) {
	in := bufio.NewReaderSize(stream, 64<<10)
	for {
		if r.skips != nil && in.Buffered() == 0 {
			r.skips.await(in, later(r.since, r.cursor.newest()))
		}
		text, output, err := r.next(in)
		if errors.Is(err, io.EOF) {
			return lines, nil
		} else if err != nil {
			return lines, err
		}
		stamp, data, _ := bytes.Cut(text, []byte(" "))
		at, err := time.Parse(time.RFC3339Nano, string(stamp))
		if err != nil {
			return lines, errors.New("a line of the engine's log has no timestamp")
		}
		if r.idle != nil {
			r.idle.Reset(workTime)
		}
		if r.skips != nil && r.skips.skipped(later(r.since, r.cursor.newest()), at) {
			return lines, nil // read finds the cause
		}
		if r.before--; r.before >= 0 || at.Before(r.since) || r.cursor.passed(output, at) {
			continue
		}
		lines++
		data, whole := bytes.CutSuffix(data, []byte("\n"))
		for first := true; first || len(data) > 0; first = false {
			n := min(len(data), warden.LogLineMax)
			end := executor.EndNone
			switch {
			case n < len(data):
			case whole:
				end = executor.EndNewline
			case r.goesOn[output-1] && len(data) < pieceSize:
				end = executor.EndUnknown
			}
			r.goesOn[output-1] = end == executor.EndNone
			if err := r.f(executor.Line{Time: at.UTC(), Stderr: output == 2, Data: data[:n:n], End: end}); err != nil {
				r.stopped = err
				return lines, err
			}
			data = data[n:]
		}
	}
}

// next returns the next piece of the log and its output: 1 for stdout, 2 for stderr. The log of a
// terminal has only one output and no frames.
func (r *logReader) next(in *bufio.Reader) (text []byte, output byte, err error) {
	if r.t.record.TTY {
		for len(text) < frameMax {
			part, err := in.ReadSlice('\n')
			if text = append(text, part...); err == nil {
				return append(bytes.TrimRight(text, "\r\n"), '\n'), 1, nil
			}
			if !errors.Is(err, bufio.ErrBufferFull) {
				if errors.Is(err, io.EOF) && len(text) > 0 {
					err = nil
				}
				return text, 1, err
			}
		}
		return text, 1, nil
	}
	var head [frameHead]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, 0, err
	}
	size := binary.BigEndian.Uint32(head[4:])
	if size > frameMax || head[0] != 1 && head[0] != 2 {
		return nil, 0, errors.New("the engine's log is not in the format of its API")
	}
	text = make([]byte, size)
	if _, err := io.ReadFull(in, text); err != nil {
		return nil, 0, errShort
	}
	return text, head[0], nil
}

// errShort means that the stream ended in the middle of a frame. It replaces io.EOF so that callers
// do not mistake the break for the regular end of the log.
var errShort = errors.New("the engine's log ends in the middle of a line")
