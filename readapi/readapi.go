// Package readapi serves the read-only API of a zone to the tasks of a node. Each task has a socket
// of its own, which the executor mounts in place of the Docker Engine's.
//
// Package agent decides which tasks get a socket, and passes on the sets that managers push.
// Package zoneview holds the view, and package dockerapi speaks Docker's API.
//
// One confined child answers all tasks, from a copy of the view. The daemon keeps each listening
// socket open, so a client that connects while the child is being replaced waits.
//
// Invariants:
//   - A daemon that calls Main never reads a byte that a task has sent.
//   - No request leads to a call of a manager or of an engine.
//   - Each socket has a server of its own, so one task cannot use up the bounds of another.
//   - The node has a view, in memory or on disk, only while a task has a socket or a manager
//     pushes.
//   - After a restart of the daemon, running tasks get the last view, even without a manager.
package readapi

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/unixsocket"
	"warden/zoneview"
)

// Config holds the settings of a Server.
type Config struct {
	Dir               string // holds the sockets and the view; exists only while it is needed
	NodeID, ClusterID string
	Version           string // Warden's version
	Logger            *slog.Logger
}

// Server holds the sockets of a node's tasks. Safe for concurrent use.
type Server struct {
	cfg  Config
	view zoneview.Copy

	// mu guards the fields below, and the files. It is never held during a call to the child.
	mu       sync.Mutex
	sockets  map[string]*os.File // listening, by task ID
	zone     string              // of the view
	receiver *Receiver           // the newest, until it is closed
	refusal  error
	journal  journal
	feed     feed
}

// New returns a server without sockets.
func New(cfg Config) *Server {
	if abs, err := filepath.Abs(cfg.Dir); err == nil {
		cfg.Dir = abs // The processes of an executor have another working directory.
	}
	return &Server{cfg: cfg, sockets: map[string]*os.File{}, journal: journal{path: filepath.Join(cfg.Dir, journalFile)}}
}

// Open serves a new socket for the task until Close or Stop, and returns its path.
func (s *Server) Open(taskID string) (path string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open(taskID)
}

func (s *Server) open(taskID string) (path string, err error) {
	s.stopServing(taskID)
	dir := filepath.Join(s.cfg.Dir, taskID)
	socket, name, err := listen(dir)
	if err != nil {
		return "", warden.Recode(warden.CodeInternal, "creating the socket of the read-only API", err)
	}
	s.sockets[taskID] = socket
	s.supervise()
	s.feed.say(saySocket, []byte(taskID), socket)
	return filepath.Join(dir, name), nil
}

// listen creates a socket with a random name in dir. Every user of a task may connect to the
// socket, but of the node's users only root can enter dir. Earlier sockets stay in dir, because a
// running task has them mounted.
func listen(dir string) (socket *os.File, name string, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, "", err
	}
	name = warden.NewID() + ".sock"
	l, err := unixsocket.ListenWithin("unix", dir, name)
	if err != nil {
		return nil, "", err
	}
	defer l.Close()
	if err := os.Chmod(filepath.Join(dir, name), 0o666); err != nil {
		return nil, "", err
	}
	socket, err = l.File()
	return socket, name, err
}

// Close removes the sockets of a task that has ended, if it has any.
func (s *Server) Close(taskID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sockets[taskID] != nil {
		s.stopServing(taskID)
		s.remove(taskID)
		s.tidy()
	}
}

func (s *Server) stopServing(taskID string) {
	if socket := s.sockets[taskID]; socket != nil {
		socket.Close()
		s.feed.say(saySocket, []byte(taskID))
		delete(s.sockets, taskID)
	}
}

// remove deletes an entry of the directory, or the directory if name is empty. If a crash of the
// host brings the files back, Resume removes them.
func (s *Server) remove(name string) {
	if err := os.RemoveAll(filepath.Join(s.cfg.Dir, name)); err != nil {
		s.cfg.Logger.Error("failed to remove files of the read-only API", "error", err)
	}
}

// tidy forgets the view if nothing needs it.
func (s *Server) tidy() {
	if len(s.sockets) == 0 && s.receiver == nil {
		s.forget()
		s.remove("")
	}
}

func (s *Server) forget() {
	s.view.Clear(s.refusal)
	s.feed.sayClear(s.refusal)
	s.journal.close()
	s.remove(journalFile)
}

// refuseWait is how long Refuse waits for the child. A child that hangs is replaced anyway.
const refuseWait = 5 * time.Second

// Refuse forgets the view at once, and answers all reads with refusal. Refuse(nil) ends that.
func (s *Server) Refuse(refusal error) {
	s.mu.Lock()
	changed := refusal != s.refusal
	if changed {
		s.refusal, s.receiver = refusal, nil
		s.forget()
		s.tidy()
	}
	s.mu.Unlock()
	if changed {
		ctx, cancel := context.WithTimeout(context.Background(), refuseWait)
		defer cancel()
		s.awaitChild(ctx)
	}
}

// Resume takes over from an earlier daemon. It gives each of the tasks that had a socket a new one,
// loads the last view of the zone, and removes all other files.
func (s *Server) Resume(ctx context.Context, zone string, tasks []executor.Task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries, err := os.ReadDir(s.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if s.zone = zone; s.refusal == nil {
		if err := s.journal.load(func(set *api.ViewSet) error { return s.view.Apply(set, zone) }); err != nil {
			s.cfg.Logger.Warn("discarded the stored view of the zone: the read-only API answers again when a manager has sent the view", "error", err)
			s.forget()
		}
	}
	byID := map[string]executor.Task{}
	for _, t := range tasks {
		byID[t.ID()] = t
	}
	for _, e := range entries {
		if t, ok := byID[e.Name()].(executor.Remounter); ok {
			path, err := s.open(e.Name())
			if err == nil {
				err = t.Remount(ctx, path)
			}
			if err != nil {
				s.cfg.Logger.Error("failed to restore the read-only API of a running task: replace the task with `wardenctl service update --force SERVICE`", "task_id", e.Name(), "error", err)
			}
		} else if e.Name() != journalFile {
			s.remove(e.Name())
		}
	}
	s.tidy()
}

// Stop stops serving all sockets. It keeps the files for Resume.
func (s *Server) Stop() {
	s.mu.Lock()
	for id := range s.sockets {
		s.stopServing(id)
	}
	supervisor := s.feed.supervisor
	s.receiver, s.feed.supervisor = nil, nil
	s.journal.close()
	s.mu.Unlock()
	if supervisor != nil {
		supervisor.Stop()
	}
}
