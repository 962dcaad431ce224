package ready

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// sight is the result of one poll of a task's sockets.
type sight struct {
	listens bool            // the task listens on a port that others can reach
	silent  []*api.HostPort // the target ports of published ports on which it does not listen
}

// progress decides from a series of polls when a task is ready. It reads no clock.
type progress struct {
	ready bool // a ready task stays ready
	last  sight
	told  *api.TaskReady // the last report

	// changed is the task's age at its last progress: when it first listened, or when the number of
	// its silent ports reached a new minimum. Closing and reopening a port is no progress, so
	// polling still slows down.
	changed     time.Duration
	hasListened bool
	fewest      int
}

// newProgress returns the initial progress of a task. The task starts as ready if wasReady is true.
func newProgress(taskID string, wasReady bool) *progress {
	return &progress{ready: wasReady, fewest: math.MaxInt, told: &api.TaskReady{TaskId: taskID}}
}

// next records the result of a poll at the given age of the task. It returns the report to send, or
// nil if there is nothing new. awaited is true if all ready tasks of the service listen on a port
// that is still silent in this task.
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

// pause returns the time until the next poll of a task of this age.
func (p *progress) pause(age time.Duration) time.Duration {
	return min(max((age-p.changed)/10, pauseMin), pauseMax)
}
