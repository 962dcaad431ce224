package health

import (
	"cmp"
	"time"

	"warden/executor"
	"warden/taskspec"
)

// Times of a task that has yet to become healthy, which Docker has not: there, nothing is checked before the first interval is over.
const (
	eagerMin = 250 * time.Millisecond // from the start to the first check, and between two; it grows with the task's age up to the start interval
	quietFor = 5 * time.Second        // after the start, failures are nothing to tell
)

// checks is what is known of a task from its checks. Pure.
type checks struct {
	plan     taskspec.Health
	known    executor.Health
	failures uint32 // in a row, those that count
}

// complete returns the plan with defaults where it says nothing, but for the start interval.
func complete(plan taskspec.Health) taskspec.Health {
	plan.Interval, plan.Timeout = cmp.Or(plan.Interval, taskspec.HealthInterval), cmp.Or(plan.Timeout, taskspec.HealthTimeout)
	plan.Retries = cmp.Or(plan.Retries, taskspec.HealthRetries)
	return plan
}

// grace returns for how long after the start failures do not count.
func (c *checks) grace() time.Duration { return cmp.Or(c.plan.StartPeriod, c.plan.Interval) }

// pause returns how long to wait for the next check of a task of this age.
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

// take takes the outcome of a check that began when the task had this age: why it failed, or "". It reports whether there is something new to tell.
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
