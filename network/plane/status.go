package plane

import (
	"maps"
	"sync"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// status holds the state that the process reports to the daemon. It has its own lock, so that
// readers never wait for work on the host.
type status struct {
	version string

	mu      sync.Mutex // guards the fields below
	network *api.NetworkReport
	tasks   map[string]*api.TaskReady // by task ID; the messages are immutable
	beats   int                       // the number of heartbeats so far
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

// report sets the node's network report. The caller must not modify r afterwards.
func (s *status) report(r *api.NetworkReport) {
	if s.mu.Lock(); proto.Equal(r, s.network) {
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()
	s.change(func() { s.network = r })
}

// setReady records whether a task accepts connections.
func (s *status) setReady(r *api.TaskReady) { s.change(func() { s.tasks[r.GetTaskId()] = r }) }

// begin adds a task with its initial readiness. It keeps an existing report, because a ready task
// that is briefly reported as not ready loses its connections.
func (s *status) begin(r *api.TaskReady) {
	s.change(func() {
		if s.tasks[r.GetTaskId()] == nil {
			s.tasks[r.GetTaskId()] = r
		}
	})
}

// beat records a heartbeat.
func (s *status) beat() { s.change(func() { s.beats++ }) }

func (s *status) forget(task string) { s.change(func() { delete(s.tasks, task) }) }

func (s *status) trouble() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.network.GetTrouble()
}

// view records the status that one watcher has already received.
type view struct {
	beats  int
	report *api.NetworkReport
	tasks  map[string]*api.TaskReady
}

// since returns the changes since v, or nil if there are none, and brings v up to date. For a zero
// v, it returns the full status. The channel changed is closed at the next change.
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
