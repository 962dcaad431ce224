package lease

import (
	"os"
	"path/filepath"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// pollPeriod is the longest time between two readings of the file.
	pollPeriod = time.Second
	// killSlack is the time that a process gets to end its task in good order.
	killSlack = time.Second
)

// Calls lists the system calls that a Watch makes after its start.
var Calls = []uint32{unix.SYS_PREAD64, unix.SYS_TIMER_SETTIME, unix.SYS_TIMER_DELETE}

// Watch is a supervisor's side of a lease. A nil Watch stands for a task without a lease.
//
// A supervisor can hang, too. So a timer in the kernel kills the whole process at killSlack after
// the end of the lease, unless Disarm was called. The task must end with that process.
type Watch struct {
	timer int32
	ended chan struct{}
}

// Enforce starts to watch the lease in dir, for the rest of the life of this process.
func Enforce(dir string) (*Watch, error) {
	f, err := os.Open(filepath.Join(dir, file))
	if err != nil {
		return nil, err
	}
	w := &Watch{ended: make(chan struct{})}
	// struct sigevent of timer_create(2), with SIGEV_SIGNAL
	event := struct {
		value          uint64
		signal, notify int32
		_              [48]byte
	}{signal: int32(unix.SIGKILL)}
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&w.timer)))
	if errno != 0 {
		f.Close()
		return nil, os.NewSyscallError("timer_create", errno)
	}
	end := read(f)
	if err := w.arm(end); err != nil {
		f.Close()
		return nil, err
	}
	go func() { // ends with the lease
		defer f.Close()
		defer close(w.ended)
		for left := end.Left(); left > 0; left = end.Left() {
			time.Sleep(min(left, pollPeriod))
			if next := read(f); next > end && w.arm(next) == nil {
				end = next
			}
		}
	}()
	return w, nil
}

// arm sets the kernel's timer for a lease with this end.
func (w *Watch) arm(end Time) error {
	at := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(end.Add(killSlack)))}
	_, _, errno := unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(w.timer), unix.TIMER_ABSTIME, uintptr(unsafe.Pointer(&at)), 0, 0, 0)
	if errno != 0 {
		return os.NewSyscallError("timer_settime", errno)
	}
	return nil
}

// Ended returns a channel that is closed when the lease has ended, or some time after Disarm.
func (w *Watch) Ended() <-chan struct{} {
	if w == nil {
		return nil
	}
	return w.ended
}

// Disarm deletes the kernel's timer. Call it once the task has been killed or has ended.
func (w *Watch) Disarm() {
	if w != nil {
		// A second call fails.
		_, _, _ = unix.Syscall(unix.SYS_TIMER_DELETE, uintptr(w.timer), 0, 0)
	}
}
