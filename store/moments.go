package store

import (
	"slices"

	"warden/api"
)

// moments has the times at which tasks came to states, each once, so that tasks share them: a command moves up to hundreds of tasks at one time.
// With records of its own for each of its states, a task would take ten times the memory for them. They are immutable, as all records are.
type moments map[moment]*api.StateTime

type moment struct {
	state  api.TaskState
	timeNs int64
}

// at returns the record for the state and the time.
func (m moments) at(state api.TaskState, ns int64) *api.StateTime {
	key := moment{state, ns}
	if m[key] == nil {
		m[key] = &api.StateTime{State: state, TimeNs: ns}
	}
	return m[key]
}

// share gives a task that is being restored the records that others have.
func (m moments) share(t *api.Task) {
	if len(t.GetStates()) == 0 || slices.ContainsFunc(t.GetStates(), func(s *api.StateTime) bool { return len(s.ProtoReflect().GetUnknown()) > 0 }) {
		return // what a newer version says of them stays
	}
	shared := make([]*api.StateTime, len(t.GetStates())) // the decoder's has room for more
	for i, s := range t.GetStates() {
		shared[i] = m.at(s.GetState(), s.GetTimeNs())
	}
	t.States = shared
}
