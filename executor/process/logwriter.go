package process

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// logWriter stores a task's output in as many files as its limits allow. A full logFile becomes
// oldLogFile. If more than two files are kept, the previous oldLogFile first gets a name from
// olderLogFile, which it keeps until it is removed. Each file begins with logHead.
//
// A record has the form "<nanoseconds since 1970> <o or e> <line>\n". A leading "+" means that no
// newline followed the line: either the line continues in the next record of the same output, or
// the output has ended.
//
// If the disk is full, lines are dropped and the task is not blocked. When there is room again, a
// line in their place says how many are missing. A task that writes faster than logRate is slowed
// down, because the supervisor is outside the task's limits and must not be made to waste the
// host's CPU and disk.
type logWriter struct {
	pace   *rate.Limiter
	limits taskspec.LogLimits // must not change after the first write

	mu    sync.Mutex // guards the fields below; held across the write of a record
	dir   string
	file  *os.File
	size  int64
	older int64 // the number of files that have got a name from olderLogFile
	lost  int   // the number of records that were dropped or cut since the last whole one
	torn  bool  // whether the file ends in the middle of a record
}

// olderLogPrefix begins the names of the log files that are older than oldLogFile.
const olderLogPrefix = "log.older."

// olderLogFile returns the name of the nth such file. The names sort from the oldest to the newest.
func olderLogFile(n int64) string { return fmt.Sprintf("%s%016x", olderLogPrefix, n) }

// logHead is the first line of a log file that uses the "+" prefix. Older versions of Warden do not
// write this line, and skip it as a torn record when they read it.
const logHead = "warden log 2\n"

// logRate is the limit on a task's log records in bytes per second. It is also the burst size. Each
// line counts 23 further bytes, which the log adds.
const logRate = 8 << 20

// rotationCost is how many bytes of logRate a rotation counts for, so that small files do not make
// a task's output costlier.
const rotationCost = 64 << 10

func newLogWriter(dir string) (*logWriter, error) {
	w := &logWriter{dir: dir, pace: rate.NewLimiter(logRate, logRate)}
	return w, w.open()
}

func (w *logWriter) open() (err error) {
	w.file, err = os.OpenFile(filepath.Join(w.dir, logFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600)
	if err == nil {
		// If this write fails, readers only report the line ends as unknown.
		_, _ = w.file.WriteString(logHead)
	}
	w.size, w.torn = int64(len(logHead)), false
	return err
}

// append writes complete records under the lock, so that records never interleave. It rotates the
// files whenever the current one is full, and returns the cost of its work in bytes of logRate.
func (w *logWriter) append(records []byte) (cost int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	rest := records
	if w.mend() {
		cost, rest = w.write(records)
	}
	w.lost += bytes.Count(rest, []byte("\n"))
	return max(cost, len(records))
}

// mend makes the log ready for the next record after failed writes, and notes the gap in the log.
// It reports whether that succeeded. The caller holds mu.
func (w *logWriter) mend() bool {
	if w.lost == 0 {
		return true
	}
	if w.file == nil && w.open() != nil {
		return false
	}
	if w.torn { // End the torn record, so that the next one does not become a part of it.
		if _, err := w.file.WriteString("\n"); err != nil {
			return false
		}
		w.torn = false
	}
	const note = "%d e " + executor.DiskFullNote + "%d\n"
	_, rest := w.write(fmt.Appendf(nil, note, time.Now().UnixNano(), w.lost))
	if len(rest) == 0 {
		w.lost = 0
	}
	return w.lost == 0
}

// write returns the cost of its work, and the records that it could not write. The caller holds mu.
func (w *logWriter) write(records []byte) (cost int, rest []byte) {
	limits := w.limits.OrDefaults()
	for cost = len(records); len(records) > 0; {
		room := max(0, min(limits.FileBytes-w.size, int64(len(records))))
		fit := bytes.LastIndexByte(records[:room], '\n') + 1
		if fit == 0 && w.size > int64(len(logHead)) {
			if cost += rotationCost; w.rotate(int64(limits.Files)) != nil {
				return cost, records
			}
			continue
		}
		if fit == 0 { // A record that is larger than a file gets a file of its own.
			fit = cmp.Or(bytes.IndexByte(records, '\n')+1, len(records))
		}
		n, err := w.file.Write(records[:fit])
		w.size += int64(n)
		if err != nil {
			w.torn = n > 0 && records[n-1] != '\n'
			return cost, records[n:]
		}
		records = records[fit:]
	}
	return cost, nil
}

// rotate starts a new file, and removes the oldest one if there would be more than files.
func (w *logWriter) rotate(files int64) error {
	w.file.Close()
	current, old := filepath.Join(w.dir, logFile), filepath.Join(w.dir, oldLogFile)
	if files == 1 {
		// Readers notice a new file, but would not notice a truncated one.
		_ = os.Remove(current)
		return w.open()
	}
	if files > 2 && os.Rename(old, filepath.Join(w.dir, olderLogFile(w.older))) == nil {
		if w.older++; w.older > files-2 {
			_ = os.Remove(filepath.Join(w.dir, olderLogFile(w.older-(files-2)-1)))
		}
	}
	_ = os.Rename(current, old)
	return w.open()
}

// copy reads r to its end and writes its lines as records of stream. It reuses its buffers, because
// garbage would double the memory of a supervisor.
func (w *logWriter) copy(r io.Reader, stream byte) {
	chunk, buffer, records := make([]byte, 32<<10), []byte(nil), []byte(nil)
	for {
		n, err := r.Read(chunk)
		now := time.Now().UnixNano()
		buffer = append(buffer, chunk[:n]...)
		held := buffer
		records = records[:0]
		for len(held) > 0 {
			line, rest, whole := bytes.Cut(held, []byte("\n"))
			switch {
			case len(line) > warden.LogLineMax:
				line, rest, whole = held[:warden.LogLineMax], held[warden.LogLineMax:], false
			case !whole && err == nil:
				line = nil
			}
			if line == nil {
				break
			}
			if !whole {
				records = append(records, '+')
			}
			records = strconv.AppendInt(records, now, 10)
			records = append(append(append(records, ' ', stream, ' '), line...), '\n')
			held = rest
		}
		if len(records) > 0 {
			cost := w.append(records)
			// WaitN fails only for more than logRate bytes, which min rules out.
			_ = w.pace.WaitN(context.Background(), min(cost, logRate))
		}
		buffer = append(buffer[:0], held...)
		if err != nil {
			w.append(nil) // notes a gap at the end of the log
			return
		}
	}
}
