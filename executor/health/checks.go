package health

import (
	"cmp"
	"time"

	"warden/executor"
	"warden/taskspec"
)

// Warden checks a starting task early and often. Docker, in contrast, runs no check before the
// first interval has passed.
const (
	// eagerMin is the delay before the first check and the shortest pause between two checks. The
	// pause grows with the task's age, up to the start interval.
	eagerMin = 250 * time.Millisecond
	// quietFor is the time after the start during which the reason for a failed check is not
	// reported.
	quietFor = 5 * time.Second
)

// checks derives a task's health from the results of its checks. It does no I/O.
type checks struct {
	plan     taskspec.Health
	known    executor.Health
	failures uint32 // consecutive failures, not counting those in the grace period
}

// complete fills in the defaults for the unset fields of plan, except for the start interval.
func complete(plan taskspec.Health) taskspec.Health {
	plan.Interval, plan.Timeout = cmp.Or(plan.Interval, taskspec.HealthInterval), cmp.Or(plan.Timeout, taskspec.HealthTimeout)
	plan.Retries = cmp.Or(plan.Retries, taskspec.HealthRetries)
	return plan
}

// grace returns the time after the task's start during which failed checks do not count.
func (c *checks) grace() time.Duration { return cmp.Or(c.plan.StartPeriod, c.plan.Interval) }

// pause returns the time to wait before the next check, given the task's age.
func (c *checks) pause(age time.Duration) time.Duration {
	left := c.grace() - age
	if c.known.State != executor.HealthStarting || left <= 0 {
		return c.plan.Interval
	}
	next := c.plan.StartInterval
	if next == 0 {
		next = min(max(age, eagerMin), taskspec.HealthStartInterval, c.plan.Interval)
	}
	return min(next, left)
}

// take records the result of a check that began at the given age of the task. failure is the reason
// why the check failed, or "" if it succeeded. take reports whether c.known has changed.
func (c *checks) take(failure string, age time.Duration) bool {
	was := c.known
	switch {
	case failure == "":
		c.failures, c.known = 0, executor.Health{State: executor.HealthHealthy}
		return was != c.known
	case c.known.State == executor.HealthStarting && age < c.grace():
	default:
		c.failures++
	}
	if c.failures >= c.plan.Retries {
		c.known = executor.Health{State: executor.HealthUnhealthy, Failure: failure}
		return true
	}
	if c.known.State == executor.HealthStarting && c.known.Failure == "" && age >= quietFor {
		c.known.Failure = failure
		return true
	}
	return false
}
