package process

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"warden"
)

// logWriter stores a task's output in two files of warden.TaskLogMax bytes in total. A file that
// has become full replaces the older file. Each file begins with logHead.
//
// A record has the form "<nanoseconds since 1970> <o or e> <line>\n". A leading "+" means that no
// newline followed the line: either the line continues in the next record of the same output, or
// the output has ended.
//
// If the disk is full, lines are dropped and the task is not blocked. A task that writes faster
// than logRate is slowed down, because the supervisor is outside the task's limits and must not be
// made to waste the host's CPU and disk.
type logWriter struct {
	pace *rate.Limiter

	mu   sync.Mutex // guards the fields below; held across the write of a record
	dir  string
	file *os.File
	size int64
}

// logHead is the first line of a log file that uses the "+" prefix. Older versions of Warden do not
// write this line, and skip it as a torn record when they read it.
const logHead = "warden log 2\n"

// logRate is the limit on a task's log records in bytes per second. It is also the burst size.
const logRate = 8 << 20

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
	w.size = int64(len(logHead))
	return err
}

// append writes complete records under the lock, so that records never interleave. It rotates the
// files first if the current one is full.
func (w *logWriter) append(records []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size+int64(len(records)) > warden.TaskLogMax/2 && w.size > int64(len(logHead)) {
		w.file.Close()
		_ = os.Rename(filepath.Join(w.dir, logFile), filepath.Join(w.dir, oldLogFile))
		if w.open() != nil {
			return
		}
	}
	n, err := w.file.Write(records)
	w.size += int64(n)
	// End the torn record with a newline, so that it does not corrupt the next record.
	if err != nil && n > 0 {
		_, _ = w.file.Write([]byte("\n"))
	}
}

// copy reads r to its end and writes its lines as records of stream.
func (w *logWriter) copy(r io.Reader, stream byte) {
	chunk, held, records := make([]byte, 32<<10), []byte(nil), []byte(nil)
	for {
		n, err := r.Read(chunk)
		now := time.Now().UnixNano()
		held = append(held, chunk[:n]...)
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
			w.append(records)
			// WaitN fails only for more than logRate bytes, which min rules out.
			_ = w.pace.WaitN(context.Background(), min(len(records), logRate))
		}
		held = append([]byte(nil), held...)
		if err != nil {
			return
		}
	}
}
