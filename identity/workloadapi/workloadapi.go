// Package workloadapi serves the SPIFFE Workload API to the tasks of a node. Each task has its own
// socket, so the socket identifies the caller. Executors create the sockets, and the agent obtains
// the SVIDs.
//
// One child process of the daemon answers all tasks. The daemon keeps each listening socket open,
// so a client that connects while the child is being replaced waits and is not refused.
//
// Invariants:
//   - The daemon never reads a byte that a task has sent.
//   - The child gives up its privileges, the file system and the network before it gets a socket.
//   - A task that floods its socket slows down only its own calls, and causes no line in the log.
//
// References: the standards "SPIFFE Workload API" and "SPIFFE Workload Endpoint".
package workloadapi

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"

	"warden"
	"warden/executor"
	"warden/internal/running/protection"
	"warden/internal/sandbox"
)

// Server is the daemon's side of the Workload API. It is safe for concurrent use.
type Server struct {
	log     *slog.Logger
	timing  sandbox.Timing
	dropped *protection.Record

	// guards the fields below, which are nil before the first Serve and after Close
	mu         sync.Mutex
	supervisor *sandbox.Supervisor
	tasks      *table
}

// New returns a server without tasks. The child starts with the first task, and ends a minute after
// the last one. The program must call Main first, and Close in the end.
func New(logger *slog.Logger) *Server {
	return &Server{log: logger, dropped: new(protection.Record)}
}

// Serve answers the calls of a task on listener, which must be a listening Unix socket. It takes
// over listener, copies files, and replaces an earlier socket of the task. Serve does not block.
func (s *Server) Serve(taskID string, listener *os.File, files executor.IdentityFiles) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.supervisor == nil {
		s.tasks = newTable()
		s.supervisor = sandbox.Supervise(program, s.log, s.timing, s.work(s.tasks))
	}
	s.tasks.replace(taskID, &entry{listener: listener, files: encodeFiles(files)})
	s.supervisor.Wake()
}

// work returns the functions that keep a child up to date with tasks.
func (s *Server) work(tasks *table) sandbox.Work {
	var checkUser sync.Once
	return sandbox.Work{Needed: tasks.hasTasks, Forget: tasks.forget, Feed: func(c *sandbox.Child) error {
		checkUser.Do(func() {
			if why := c.SharedUser(); why != nil {
				s.dropped.Drop(s.log, protection.WorkloadAPIUser, why)
			}
		})
		for r, answered := tasks.next(); r != nil; r, answered = tasks.next() {
			err := r.send(c)
			switch {
			case errors.Is(err, sandbox.ErrFileClosed):
				continue // The socket was dropped or replaced, so another request follows.
			case sandbox.IsRefusal(err):
				s.log.Warn("the Workload API cannot serve a task", "task_id", r.task, "error", err)
			case err != nil:
				return err
			}
			answered(err)
		}
		return nil
	}}
}

// Update copies the new files of a task. It returns when the child has the files and has woken the
// task's streams, and never waits for a client. It returns nil if the task is not served.
//
// Update fails if ctx ends, if the child cannot start or keeps failing, or if the files are
// malformed. Except in the last case, the child still gets the files as soon as it runs.
func (s *Server) Update(ctx context.Context, taskID string, files executor.IdentityFiles) error {
	s.mu.Lock()
	supervisor, tasks := s.supervisor, s.tasks
	isServed := tasks != nil && tasks.update(taskID, files)
	s.mu.Unlock()
	if !isServed {
		return nil
	}
	err := supervisor.Sync(ctx)
	if err == nil {
		err = tasks.refusal(taskID)
	}
	return warden.Wrap("passing the SVID of task "+taskID+" to the Workload API", err)
}

// Drop wipes the key of a task, and has its socket and its connections closed. Drop does not block,
// and does nothing if the task is not served.
func (s *Server) Drop(taskID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.supervisor != nil {
		s.tasks.replace(taskID, nil)
		s.supervisor.Wake()
	}
}

// DroppedProtections returns, by name, why a child had to run without a protection.
func (s *Server) DroppedProtections() map[string]string { return s.dropped.Reasons() }

// Close drops all tasks, and returns when the child has ended. The server can be used again.
func (s *Server) Close() {
	s.mu.Lock()
	supervisor, tasks := s.supervisor, s.tasks
	s.supervisor, s.tasks = nil, nil
	s.mu.Unlock()
	if supervisor != nil {
		supervisor.Stop()
		tasks.release()
	}
}
