package feed

import "time"

// The feed sends at most one batch of changes per batchTime on average. After an idle period, it
// sends the first atOnce batches without delay. Two are needed because a new task causes one change
// when it is placed, and another a moment later when it is ready.
const (
	batchTime = 200 * time.Millisecond
	atOnce    = 2
)

// With thousands of subscribers, telling all of them about each batch would take the manager's
// whole time. New peers and new tasks are therefore collected for longer: for crowdTime for each
// subscriber beyond the first crowd. Removals, and a node's own new tasks, still go out with the
// next batch.
const (
	crowd        = 1000
	crowdTime    = 1500 * time.Microsecond
	crowdTimeMax = 4 * time.Second
)

// crowdInterval returns the average time between two announcements to so many subscribers.
func crowdInterval(subscribers int) time.Duration {
	return min(time.Duration(max(0, subscribers-crowd))*crowdTime, crowdTimeMax)
}

// pace is a rate limiter that allows a burst of atOnce batches after an idle period.
type pace struct{ due time.Time }

// next records that a batch was sent, and returns how long to collect changes for the next batch.
// interval is the wanted average time between batches.
func (p *pace) next(now time.Time, interval time.Duration) time.Duration {
	wait := min(max(0, p.due.Sub(now)), (atOnce-1)*interval)
	p.due = now.Add(wait + interval)
	return max(0, wait-(atOnce-2)*interval)
}
