package dashboard

import (
	"cmp"
	"slices"

	"warden/api"
)

// endedShown is the most ended tasks of a service that a page shows.
const endedShown = 10

// historyOf returns the service's most recently ended tasks.
func (s *scene) historyOf(sv *api.Service) (h history) {
	for _, l := range s.tasks[sv.GetId()] {
		t := taskOf(l)
		if !t.GetStatus().GetState().Ended() {
			continue
		}
		// The times come from the managers, because a node's clock may be wrong.
		ended := t.GetMeta().GetUpdatedNs()
		if states := t.GetStates(); len(states) > 0 {
			ended = states[len(states)-1].GetTimeNs()
		}
		row := endedTask{Key: t.GetId(), Node: t.GetNodeId(), Slot: t.GetSlot(), State: t.ShownState(),
			Started: millis(t.GetRunningNs()), Ended: millis(ended)}
		if t.Failed() || isOrphan(t) {
			row.Why = reasonOf(t)
		}
		h.Tasks = append(h.Tasks, row)
	}
	slices.SortStableFunc(h.Tasks, func(a, b endedTask) int { return cmp.Compare(b.Ended, a.Ended) })
	h.More = max(0, len(h.Tasks)-endedShown)
	h.Tasks = h.Tasks[:len(h.Tasks)-h.More]
	return h
}
