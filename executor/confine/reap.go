package confine

import (
	"errors"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// Reaper reaps all children of a process. The zero value can reap but does not support Start. A
// Reaper is safe for concurrent use.
type Reaper struct {
	// starts carries functions for Until to call. It is nil in the zero value.
	starts chan func()
	// awaited belongs to the goroutine of Until, which both starts and reaps the children. A
	// child's exit can therefore not be missed.
	awaited map[int]chan<- syscall.WaitStatus
}

// NewReaper returns a Reaper that supports Start.
func NewReaper() *Reaper {
	return &Reaper{starts: make(chan func()), awaited: map[int]chan<- syscall.WaitStatus{}}
}

// Start calls start, which must create a child process and return its process ID. The call runs on
// the thread that runs Until, because some privileges belong to a single thread. The channel end
// receives the child's wait status. Start returns the error of start.
func (r *Reaper) Start(start func() (pid int, err error)) (pid int, end <-chan syscall.WaitStatus, err error) {
	c, done := make(chan syscall.WaitStatus, 1), make(chan struct{})
	r.starts <- func() {
		defer close(done)
		if pid, err = start(); err == nil {
			r.awaited[pid] = c
		}
	}
	<-done
	return pid, c, err
}

// Until reaps children until the process with the ID program exits, and returns the wait status of
// that process. If program is 0, Until reaps for ever. An error comes from wait4(2).
//
// Until waits for SIGCHLD instead of blocking in wait4, because a blocked call occupies a thread,
// and threads count towards the task's limit on processes.
func (r *Reaper) Until(program int) (status syscall.WaitStatus, err error) {
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, unix.SIGCHLD)
	for {
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case err == nil && pid == 0, program == 0 && errors.Is(err, unix.ECHILD):
			select {
			case start := <-r.starts:
				start()
			case <-exits:
			}
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return 0, err
		case pid == program:
			return status, nil
		case r.awaited[pid] != nil:
			r.awaited[pid] <- status
			delete(r.awaited, pid)
		}
	}
}
