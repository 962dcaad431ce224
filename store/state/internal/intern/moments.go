package intern

import (
	"slices"

	"warden/api"
)

// Moments interns the StateTime messages that say when tasks entered their states. One command can
// move hundreds of tasks at the same time, and those tasks share one message. Separate messages for
// each task would take ten times the memory. The messages are immutable, like all records.
type Moments map[moment]*api.StateTime

type moment struct {
	state  api.TaskState
	timeNs int64
}

// At returns the shared message for the state and the time.
func (m Moments) At(state api.TaskState, ns int64) *api.StateTime {
	key := moment{state, ns}
	if m[key] == nil {
		m[key] = &api.StateTime{State: state, TimeNs: ns}
	}
	return m[key]
}

// Intern replaces the state times of a task with the shared messages. The task itself must not be
// shared yet.
func (m Moments) Intern(t *api.Task) {
	if len(t.GetStates()) == 0 || slices.ContainsFunc(t.GetStates(), func(s *api.StateTime) bool { return len(s.ProtoReflect().GetUnknown()) > 0 }) {
		return // keep the fields that a newer version of Warden wrote
	}
	// a new slice, because the decoded one has spare capacity
	shared := make([]*api.StateTime, len(t.GetStates()))
	for i, s := range t.GetStates() {
		shared[i] = m.At(s.GetState(), s.GetTimeNs())
	}
	t.States = shared
}
