package confine

import (
	"errors"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Reaper reaps all children of a task's process 1. The zero value can reap but does not support
// Start. A Reaper is safe for concurrent use.
type Reaper struct {
	// starts carries functions for Until to call. It is nil in the zero value.
	starts chan func()

	// mu guards awaited. It is held while Start creates a child, so that the child's exit cannot be
	// missed.
	mu      sync.Mutex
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
		r.mu.Lock()
		defer r.mu.Unlock()
		if pid, err = start(); err == nil {
			r.awaited[pid] = c
		}
	}
	<-done
	return pid, c, err
}

// Until reaps children until the process with the ID program exits, and returns the wait status of
// that process. An error comes from wait4(2).
func (r *Reaper) Until(program int) (status syscall.WaitStatus, err error) {
	if r.starts == nil {
		return r.wait(program)
	}
	over := make(chan struct{})
	go func() { // ends when the program exits
		defer close(over)
		status, err = r.wait(program)
	}()
	for {
		select {
		case start := <-r.starts:
			start()
		case <-over:
			return status, err
		}
	}
}

func (r *Reaper) wait(program int) (syscall.WaitStatus, error) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return 0, err
		case pid == program:
			return status, nil
		default:
			r.tell(pid, status)
		}
	}
}

// tell sends a child's wait status to the caller of Start that waits for it, if there is one.
func (r *Reaper) tell(pid int, status syscall.WaitStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.awaited[pid]; c != nil {
		c <- status
		delete(r.awaited, pid)
	}
}
