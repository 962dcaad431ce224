package ready

import (
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// sight is what one look at a task's sockets shows.
type sight struct {
	listens bool            // on a port that somebody can call
	silent  []*api.HostPort // the targets of published ports on which it does not listen
}

// progress decides from a series of looks when a task is ready. It reads no clock.
type progress struct {
	ready   bool // a ready task stays ready
	last    sight
	changed time.Duration  // the task's age when it last opened a port
	told    *api.TaskReady // the last report
}

// newProgress begins with a task that is not ready, unless wasReady is set.
func newProgress(taskID string, wasReady bool) *progress {
	return &progress{ready: wasReady, told: &api.TaskReady{TaskId: taskID}}
}

// next takes a look at a task of this age, and returns what is to be reported, or nil. awaited says
// that all ready tasks of the service listen on one of the silent ports.
func (p *progress) next(s sight, awaited bool, age time.Duration) *api.TaskReady {
	if s.listens && !p.last.listens || len(s.silent) < len(p.last.silent) {
		p.changed = age
	}
	p.last = s
	if len(s.silent) == 0 {
		p.ready = p.ready || s.listens || age >= silentMax
	} else {
		p.ready = p.ready || s.listens && !awaited && age-p.changed >= partTime
	}
	now := &api.TaskReady{TaskId: p.told.GetTaskId(), Ready: p.ready, Silent: s.silent, Awaited: awaited && !p.ready}
	if !p.ready && age < silentMax || proto.Equal(now, p.told) {
		return nil
	}
	p.told = now
	return now
}

// isComplete reports whether the task is ready and listens on all published ports.
func (p *progress) isComplete() bool { return p.ready && len(p.last.silent) == 0 }
