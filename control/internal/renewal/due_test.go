package renewal

import (
	"testing"
	"time"

	"warden/api"
)

// A job's next round is due by its schedule or, after a failure, after a delay that doubles up to
// an hour. A job that is scaled to 0 is never due.
func TestJobDue(t *testing.T) {
	const hour = int64(time.Hour)
	hourly, every := &api.Schedule{Cron: "@hourly"}, &api.Schedule{EveryNs: 5 * hour}
	for _, c := range []struct {
		why      string
		schedule *api.Schedule
		rounds   *api.Rounds
		want     int64
	}{
		{"a period begins at once", every, &api.Rounds{ScheduledNs: hour}, hour},
		{"a period counts from the last beginning", every, &api.Rounds{BegunNs: 2 * hour, EndedNs: 3 * hour}, 7 * hour},
		{"cron waits for its first time", hourly, &api.Rounds{ScheduledNs: hour + 1}, 2 * hour},
		{"a new schedule has missed nothing", hourly, &api.Rounds{BegunNs: hour, ScheduledNs: 9*hour + 1}, 10 * hour},
		{"a time that a long round has missed is due", hourly, &api.Rounds{BegunNs: hour, EndedNs: 9 * hour}, 2 * hour},
		{"all missed times give one round", hourly, &api.Rounds{BegunNs: 9*hour + 1}, 10 * hour},
		{"a maker without a schedule waits for a request", nil, &api.Rounds{EndedNs: hour}, 0},
		{"the first failure", every, &api.Rounds{Owed: 1, Failures: 1, EndedNs: hour}, hour + int64(10*time.Second)},
		{"the third failure", every, &api.Rounds{Owed: 1, Failures: 3, EndedNs: hour}, hour + int64(40*time.Second)},
		{"the delay ends at an hour", every, &api.Rounds{Owed: 1, Failures: 1 << 31, EndedNs: hour}, 2 * hour},
		{"a request skips the delay", every, &api.Rounds{Owed: 1, Failures: 9, Prompt: true, EndedNs: hour}, hour},
	} {
		s := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, Schedule: c.schedule, Task: &api.TaskSpec{}}, Rounds: c.rounds}
		if got, err := jobDue(s); got != c.want || err != nil {
			t.Errorf("%s: jobDue(%v) = %v, %v, want %v", c.why, c.rounds, time.Duration(got), err, time.Duration(c.want))
		}
		s.Spec.Replicas = 0
		if got, _ := jobDue(s); got != 0 {
			t.Errorf("%s: a job that is scaled to 0 is due at %d, want never", c.why, got)
		}
	}
}
