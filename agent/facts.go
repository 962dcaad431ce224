package agent

import (
	"warden/api"
	"warden/internal/state/tally"
)

// Facts fills f with the number of tasks in each state, the state of the network, the earliest
// expiry of an SVID, and whether and since when the node has a session.
func (a *Agent) Facts(f *api.NodeFacts) {
	n := map[api.TaskState]uint64{}
	a.mu.Lock()
	for _, t := range a.tasks {
		n[t.status.GetState()]++
	}
	if a.session != nil {
		f.Session, f.SessionSinceNs = true, a.session.since.UnixNano()
	}
	f.Connects, f.NetworkTrouble = len(a.connection.GetKeys()) > 0, a.connection.GetTrouble() != ""
	a.mu.Unlock()
	f.Tasks, f.IdentityExpiresNs = tally.Tasks(n), a.identities.Expires()
}
