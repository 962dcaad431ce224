package ready

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// sight is the result of one poll of a task's sockets.
type sight struct {
	ports   []*api.PortConfig // the ports that were polled
	listens bool              // the task listens on a port that others can reach
	silent  []*api.HostPort   // the target ports of published ports on which it does not listen
	// onlyIPv6 has those of the silent ports on which it listens over IPv6.
	onlyIPv6 []*api.HostPort
	ipv6     *api.TaskIPv6 // nil if the task takes no IPv6 clients
	// lagsIPv6 is true if the other tasks of the service listen over IPv6 on a port of ipv6.Silent.
	lagsIPv6 bool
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
	switch {
	case s.lagsIPv6 && age-p.changed < ipv6Time:
	case len(s.silent) == 0:
		p.ready = p.ready || s.listens || age >= silentMax
	default:
		p.ready = p.ready || s.listens && !awaited && age-p.changed >= partTime
	}
	now := &api.TaskReady{TaskId: p.told.GetTaskId(), Ready: p.ready}
	switch {
	case p.ready || age >= silentMax:
		now.Silent, now.OnlyIpv6, now.Ipv6, now.Awaited = s.silent, s.onlyIPv6, s.ipv6, awaited && !p.ready
	case s.ipv6 != nil: // A health check may let clients in before the task counts as ready here.
		now.Ipv6 = &api.TaskIPv6{}
	}
	if proto.Equal(now, p.told) {
		return nil
	}
	p.told = now
	return now
}

// hasAllIPv4 reports whether the task is ready and listens on all published ports over IPv4.
func (p *progress) hasAllIPv4() bool { return p.ready && len(p.last.silent) == 0 }

// isComplete is like hasAllIPv4, for all families in which the task takes clients.
func (p *progress) isComplete() bool { return p.hasAllIPv4() && len(p.last.ipv6.GetSilent()) == 0 }

// pause returns the time until the next poll of a task of this age.
func (p *progress) pause(age time.Duration) time.Duration {
	return min(max((age-p.changed)/10, pauseMin), pauseMax)
}
