package confine

import (
	"errors"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Reaper waits, in a task's process 1, for all children. The zero value only waits. Safe for concurrent use.
type Reaper struct {
	starts chan func() // what Until is to call; nil: nothing

	mu      sync.Mutex // guards awaited; held across the start of a child that somebody waits for
	awaited map[int]chan<- syscall.WaitStatus
}

// NewReaper returns one that can start more children.
func NewReaper() *Reaper {
	return &Reaper{starts: make(chan func()), awaited: map[int]chan<- syscall.WaitStatus{}}
}

// Start has start called, which returns the ID of a new child, on the thread of Until: some rights are a thread's. end gets how the child ended. Errors: those of start.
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

// Until waits for children until program ends, and returns how it did. Errors: the kernel's.
func (r *Reaper) Until(program int) (status syscall.WaitStatus, err error) {
	if r.starts == nil {
		return r.wait(program)
	}
	over := make(chan struct{})
	go func() { // ends with program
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

// tell tells whoever waits for the child.
func (r *Reaper) tell(pid int, status syscall.WaitStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.awaited[pid]; c != nil {
		c <- status
		delete(r.awaited, pid)
	}
}
