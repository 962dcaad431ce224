package ready

import (
	"math"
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
	ready bool // a ready task stays ready
	last  sight
	told  *api.TaskReady // the last report

	// changed is the task's age when it first listened, or last had fewer silent ports than ever.
	// A port that the program closes and opens again does not count, so the looks become rare.
	changed     time.Duration
	hasListened bool
	fewest      int
}

// newProgress begins with a task that is not ready, unless wasReady is set.
func newProgress(taskID string, wasReady bool) *progress {
	return &progress{ready: wasReady, fewest: math.MaxInt, told: &api.TaskReady{TaskId: taskID}}
}

// next takes a look at a task of this age, and returns what is to be reported, or nil. awaited says
// that all ready tasks of the service listen on one of the silent ports.
func (p *progress) next(s sight, awaited bool, age time.Duration) *api.TaskReady {
	if s.listens && !p.hasListened || len(s.silent) < p.fewest {
		p.changed = age
	}
	p.last, p.hasListened, p.fewest = s, p.hasListened || s.listens, min(p.fewest, len(s.silent))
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

// pause returns the time until the next look at a task of this age.
func (p *progress) pause(age time.Duration) time.Duration {
	return min(max((age-p.changed)/10, pauseMin), pauseMax)
}
