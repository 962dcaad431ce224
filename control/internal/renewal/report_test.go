package renewal

import (
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/internal/clients/finding"
	"warden/store/state"
)

// A job has a problem if a round is overdue, and the text says what delays it. A long round that
// delays no other is no problem.
func TestTrouble(t *testing.T) {
	const hour, now = int64(time.Hour), 10 * int64(time.Hour)
	hourly := &api.Schedule{EveryNs: hour}
	for _, c := range []struct {
		why      string
		schedule *api.Schedule
		rounds   *api.Rounds
		heldBy   []string
		want     string
	}{
		{"a new request", nil, &api.Rounds{Owed: 1, Prompt: true, AskedNs: now}, nil, ""},
		{"an old request", nil, &api.Rounds{Owed: 1, Prompt: true, AskedNs: hour}, nil, "has not begun"},
		{"a long requested round", nil, &api.Rounds{Open: 1, Owed: 1, AskedNs: hour, BegunNs: hour}, nil, ""},
		{"a requested round that delays the schedule", hourly, &api.Rounds{Open: 1, Owed: 1, BegunNs: hour}, nil, "still runs"},
		{"a round that hangs after a failure", hourly, &api.Rounds{Open: 1, Failures: 1, BegunNs: hour}, nil, "--job-timeout 1h0m0s job`"},
		{"a round that delays a request", nil, &api.Rounds{Open: 1, Owed: 1, Prompt: true, AskedNs: hour}, nil, "still runs"},
		{"a retry that tasks delay", nil, &api.Rounds{Owed: 1, Failures: 1}, []string{"app"}, "the next one waits for tasks of app"},
	} {
		s := &api.Service{Id: "id", Spec: &api.ServiceSpec{Name: "job", Replicas: 1, Schedule: c.schedule, Task: &api.TaskSpec{}}, Rounds: c.rounds}
		due, _ := jobDue(s)
		d := &Describer{v: state.New().View(), now: now,
			jobs: map[string]*api.Renewal{s.Id: {Running: c.rounds.Open != 0, DueNs: due, HeldBy: c.heldBy}}}
		f := d.trouble(s)
		if text, bad := finding.Line(f), finding.IsProblem(f); !strings.Contains(text, c.want) || bad != (c.want != "") {
			t.Errorf("%s: trouble = %q, %t, want %q", c.why, text, bad, c.want)
		}
	}
}
