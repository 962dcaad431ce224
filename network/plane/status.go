package plane

import (
	"maps"
	"sync"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// status is what the process says of itself. Those who watch it never wait for work on the host.
type status struct {
	version string

	mu      sync.Mutex // guards what follows
	network *api.NetworkReport
	tasks   map[string]*api.TaskReady // by ID; none is changed
	beats   int                       // how often the process was found at work
	changed chan struct{}             // closed at the next change
}

func newStatus(version string) *status {
	return &status{version: version, network: &api.NetworkReport{}, tasks: map[string]*api.TaskReady{}, changed: make(chan struct{})}
}

func (s *status) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	close(s.changed)
	s.changed = make(chan struct{})
}

// report sets what the node reports of its network. r must not be changed afterwards.
func (s *status) report(r *api.NetworkReport) {
	if s.mu.Lock(); proto.Equal(r, s.network) {
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()
	s.change(func() { s.network = r })
}

// setReady says whether a task takes connections.
func (s *status) setReady(r *api.TaskReady) { s.change(func() { s.tasks[r.GetTaskId()] = r }) }

// begin names a task. What was already said of it stays: a ready task that is reported as not ready for a moment loses its connections.
func (s *status) begin(r *api.TaskReady) {
	s.change(func() {
		if s.tasks[r.GetTaskId()] == nil {
			s.tasks[r.GetTaskId()] = r
		}
	})
}

// beat says that the process works.
func (s *status) beat() { s.change(func() { s.beats++ }) }

func (s *status) forget(task string) { s.change(func() { delete(s.tasks, task) }) }

func (s *status) trouble() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.network.GetTrouble()
}

// view is what one watcher has been told.
type view struct {
	beats  int
	report *api.NetworkReport
	tasks  map[string]*api.TaskReady
}

// since returns what changed since v, all of it where v is the zero value, and brings v up to date; nil: nothing. changed is closed at the next change.
func (s *status) since(v *view) (_ *api.PlaneStatus, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &api.PlaneStatus{Version: s.version, Report: s.network}
	for id, r := range s.tasks {
		if !proto.Equal(v.tasks[id], r) {
			out.Tasks = append(out.Tasks, r)
		}
	}
	if v.report != nil && len(out.Tasks) == 0 && proto.Equal(v.report, s.network) {
		if v.beats == s.beats {
			return nil, s.changed
		}
		out.Beat = true
	}
	v.beats, v.report, v.tasks = s.beats, s.network, maps.Clone(s.tasks)
	return out, s.changed
}
