// Package lease holds the end of a task's lease on its node, and enforces it. The daemon moves the
// end forward in a file. The task's supervisor watches that file, and needs nothing else from the
// daemon. Whatever fails, the end does not move, and so the task ends.
//
// The package does not decide about renewals: agent takes them from managers.
package lease

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Time is a reading of CLOCK_BOOTTIME in nanoseconds. Nobody can set that clock, and it runs on
// while the host is suspended, which Go's monotonic clock does not.
type Time int64

// Now returns the present time.
func Now() Time {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // Every kernel that runs tasks has this clock.
	return Time(ts.Nano())
}

// Add returns t plus d.
func (t Time) Add(d time.Duration) Time { return t + Time(d) }

// Left returns the time until t, which is not positive once t has come.
func (t Time) Left() time.Duration { return time.Duration(t - Now()) }

// file is the name of the file in a task's directory that holds the end of the lease. It holds the
// value twice, so that a reader notices a write in progress. It is overwritten in place, which
// needs no free room on most file systems.
const file = "lease"

// Lease is the daemon's side of a lease. Safe for concurrent use.
type Lease struct {
	mu  sync.Mutex // guards the fields below, and orders the writes
	end Time
	dir string // the task's directory; "" until Keep
}

// New returns a lease with this end.
func New(end Time) *Lease { return &Lease{end: end} }

// Adopt returns the lease that an earlier daemon has kept in dir, or nil if there is none.
func Adopt(dir string) *Lease {
	if _, err := os.Stat(filepath.Join(dir, file)); err != nil {
		return nil
	}
	return &Lease{dir: dir}
}

// Keep stores the lease in the task's directory, now and at each extension.
func (l *Lease) Keep(dir string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dir = dir
	return l.write(os.O_CREATE)
}

// Extend moves the end of the lease, unless it is later already.
func (l *Lease) Extend(end Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end = max(l.end, end)
	if l.dir == "" {
		return nil
	}
	return l.write(0)
}

func (l *Lease) write(flag int) error {
	f, err := os.OpenFile(filepath.Join(l.dir, file), os.O_WRONLY|flag, 0o600)
	if err != nil {
		return err
	}
	value := binary.BigEndian.AppendUint64(nil, uint64(l.end))
	_, err = f.Write(append(value, value...))
	return errors.Join(err, f.Close())
}

// read returns the end of the lease in f, or 0 if it cannot be read at the moment.
func read(f *os.File) Time {
	var b [16]byte
	if _, err := f.ReadAt(b[:], 0); err != nil || [8]byte(b[:8]) != [8]byte(b[8:]) {
		return 0
	}
	return Time(binary.BigEndian.Uint64(b[:8]))
}

// Ended reports whether the task in dir has a lease, and that lease has ended.
func Ended(dir string) bool {
	f, err := os.Open(filepath.Join(dir, file))
	if err != nil {
		return false
	}
	defer f.Close()
	end := read(f)
	return end != 0 && end.Left() <= 0
}
