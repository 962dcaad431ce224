package process

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/executor"
)

// followPeriod is the interval at which a followed log is polled for new lines. Polling is used
// because inotify has a per-user limit.
const followPeriod = 100 * time.Millisecond

// readLogs calls f with each line of the log in dir. With o.Follow, it keeps delivering new lines
// until ended is closed.
func readLogs(ctx context.Context, dir string, o executor.LogOptions, ended <-chan struct{}, f func(executor.Line) error) error {
	if o.Tail > warden.TailLogMax {
		return warden.Errorf(warden.CodeInvalid, "reading logs", "ask for at most %d lines, or for all", warden.TailLogMax)
	}
	r := &logReader{ctx: ctx, dir: dir, since: o.Since}
	defer r.close()
	if err := r.start(); err != nil {
		return err
	}
	emit := f
	if o.Tail >= 0 {
		left, err := r.skipTo(o.Tail)
		if err != nil {
			return err
		}
		emit = func(l executor.Line) error {
			if left == 0 && !o.Follow { // this line was written after skipTo counted the lines
				return errTail
			}
			left--
			return f(l)
		}
	}
	if err := r.drain(emit); err != nil && err != errTail {
		return err
	}
	if !o.Follow {
		return nil
	}
	tick := time.NewTimer(followPeriod)
	defer tick.Stop()
	for {
		// All subscribers poll at the same moments, so that the daemon wakes once for all of them.
		tick.Reset(followPeriod - time.Duration(time.Now().UnixNano())%followPeriod)
		over := false
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ended:
			over = true
		case <-tick.C:
		}
		if err := r.drain(f); err != nil || over {
			return err
		}
	}
}

// errTail stops drain once all requested lines have been delivered.
var errTail = errors.New("the tail is complete")

// logReader reads the files of a log in order, and follows the writer's rotations.
type logReader struct {
	ctx context.Context
	dir string
	// files holds the files left to read, oldest first. The last one was the task's current log
	// file when the reader opened it.
	files []*os.File
	held  []byte    // the start of a record that is not complete yet
	since time.Time // older lines are skipped
	skip  int64     // number of lines still to skip
	ends  bool      // whether the file began with logHead and so marks unfinished lines
}

// skipTo makes the reader skip all but the last tail existing lines. It returns the number of lines
// that remain, which is less than tail for a short log. The files that hold these lines are read
// twice, so that no lines have to be buffered.
func (r *logReader) skipTo(tail int64) (int64, error) {
	var lines int64
	for i, file := range slices.Backward(r.files) {
		if lines >= tail && i < len(r.files)-1 {
			r.drop(i + 1)
			break
		}
		if err := r.read(file, func(executor.Line) error { lines++; return nil }); err != nil {
			return 0, err
		}
		r.held, r.ends = nil, false
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return 0, warden.Recode(warden.CodeInternal, "reading a task's log", err)
		}
	}
	tail = min(tail, lines)
	r.skip = lines - tail
	return tail, nil
}

func (r *logReader) close() { r.drop(len(r.files)) }

// drop closes the n oldest files, which are then not read.
func (r *logReader) drop(n int) {
	closeAll(r.files[:n])
	r.files = r.files[n:]
}

func (r *logReader) openFile(name string) (*os.File, error) {
	f, err := os.Open(filepath.Join(r.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return f, err
}

// start opens all files of the log. It retries if the writer rotates them in between.
func (r *logReader) start() error {
	for r.files = nil; r.ctx.Err() == nil; r.close() {
		if err := r.openAll(); err != nil {
			return warden.Recode(warden.CodeInternal, "opening a task's log", err)
		}
		if len(r.files) == 0 || hasItsName(r.files[len(r.files)-1]) {
			return nil
		}
	}
	return r.ctx.Err()
}

// hasItsName reports whether f is still at the path by which it was opened.
func hasItsName(f *os.File) bool {
	now, err := os.Stat(f.Name())
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	mine, err := f.Stat()
	return err != nil || os.SameFile(mine, now)
}

// openAll opens the files from the newest to the oldest. A rotation moves files in the same
// direction, so openAll may meet a file twice, but misses none.
func (r *logReader) openAll() error {
	var seen []fs.FileInfo
	add := func(name string) error {
		f, err := r.openFile(name)
		if f == nil {
			return err
		}
		info, err := f.Stat()
		if err != nil || slices.ContainsFunc(seen, func(o fs.FileInfo) bool { return os.SameFile(o, info) }) {
			f.Close()
			return err
		}
		seen, r.files = append(seen, info), slices.Insert(r.files, 0, f)
		return nil
	}
	if err := errors.Join(add(logFile), add(oldLogFile)); err != nil {
		return err
	}
	entries, err := os.ReadDir(r.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range slices.Backward(entries) {
		if err == nil && strings.HasPrefix(e.Name(), olderLogPrefix) {
			err = add(e.Name())
		}
	}
	return err
}

// rotated reports whether the writer has switched from f to a new file. It returns false in the
// middle of a rotation, while the new file does not exist yet.
func (r *logReader) rotated(f *os.File) bool {
	now, err := os.Stat(filepath.Join(r.dir, logFile))
	if err != nil {
		return false
	}
	mine, err := f.Stat()
	return err == nil && !os.SameFile(mine, now)
}

func same(a, b *os.File) bool {
	x, errX := a.Stat()
	y, errY := b.Stat()
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// drain calls f with every line that has been written so far and not yet read.
func (r *logReader) drain(f func(executor.Line) error) error {
	for {
		for len(r.files) > 1 {
			if err := r.read(r.files[0], f); err != nil {
				return err
			}
			r.files[0].Close()
			r.files, r.held, r.ends = r.files[1:], nil, false
		}
		if len(r.files) == 0 {
			if err := r.start(); err != nil || len(r.files) == 0 {
				return err
			}
			continue
		}
		last := r.files[0]
		// Check before reading: if the file was already rotated, this read reaches its final end.
		rotated := r.rotated(last)
		if err := r.read(last, f); err != nil || !rotated {
			return err
		}
		r.held, r.ends = nil, false
		err := r.start()
		read := slices.IndexFunc(r.files, func(f *os.File) bool { return same(f, last) })
		r.drop(read + 1)
		last.Close()
		if err != nil {
			return err
		}
	}
}

// logChunks holds the buffers of read. A node that forwards logs polls every log continuously, and
// should not allocate a buffer for each poll.
var logChunks = sync.Pool{New: func() any { return new([64 << 10]byte) }}

func (r *logReader) read(file *os.File, f func(executor.Line) error) error {
	chunk := logChunks.Get().(*[64 << 10]byte)
	defer logChunks.Put(chunk)
	for {
		if err := r.ctx.Err(); err != nil {
			return err
		}
		n, err := file.Read(chunk[:])
		r.held = append(r.held, chunk[:n]...)
		for {
			text, rest, whole := bytes.Cut(r.held, []byte("\n"))
			if !whole {
				break
			}
			r.held = rest
			line, ok := parseRecord(text)
			switch {
			case !ok:
				r.ends = r.ends || string(text)+"\n" == logHead
				continue
			case line.Time.Before(r.since):
				continue
			case r.skip > 0:
				r.skip--
				continue
			case !r.ends:
				line.End = executor.EndUnknown
			}
			if err := f(line); err != nil {
				return err
			}
		}
		r.held = bytes.Clone(r.held)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return warden.Recode(warden.CodeInternal, "reading a task's log", err)
		}
	}
}

// parseRecord parses one record that logWriter.copy wrote. It returns false for a torn record.
func parseRecord(text []byte) (executor.Line, bool) {
	stamp, rest, ok := bytes.Cut(text, []byte(" "))
	ns, err := strconv.ParseInt(string(stamp), 10, 64)
	if !ok || err != nil || len(rest) < 2 || rest[1] != ' ' || rest[0] != 'o' && rest[0] != 'e' {
		return executor.Line{}, false
	}
	end := executor.EndNewline
	if stamp[0] == '+' {
		end = executor.EndNone
	}
	return executor.Line{Time: time.Unix(0, ns).UTC(), Stderr: rest[0] == 'e', Data: bytes.Clone(rest[2:]), End: end}, true
}
