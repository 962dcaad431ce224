package dispatcher

import (
	"slices"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/internal/state/tally"
	"warden/network/feed"
)

// counts holds the counters that Facts reports.
type counts struct {
	renewals tally.Pairs // keyed by reason and result
	dispatch tally.Histogram

	sets  atomic.Uint64   // network sets that nodes have acknowledged
	bytes atomic.Uint64   // total size of these sets
	lag   tally.Histogram // time from a network change to its acknowledgement
}

// fed counts a network set that a node has acknowledged.
func (c *counts) fed(s *feed.Set) {
	c.sets.Add(1)
	c.bytes.Add(uint64(s.Size()))
	if s.Index != 0 && !s.Since.IsZero() {
		c.lag.Observe(time.Since(s.Since))
	}
}

// renewed counts one renewal by the class of its reason.
func (c *counts) renewed(reason string, err error) {
	code := warden.CodeOf(err)
	if err != nil && !slices.Contains(renewalCodes, code) {
		code = tally.Other
	}
	c.renewals.Add(reason, tally.Result(string(code)))
}

// renewalCodes are the error codes that get their own renewal counter. The list is fixed because a
// node can send any code in its errors.
var renewalCodes = []warden.Code{
	warden.CodeInternal, warden.CodeInvalid, warden.CodeConflict, warden.CodeDenied, warden.CodeUnauthentic, warden.CodeExpired, warden.CodeClock,
	warden.CodeWrongRoot, warden.CodeWrongRole, warden.CodeWrongKey, warden.CodeLimited, warden.CodeTooLarge, warden.CodeLocked,
	warden.CodeNotLeader, warden.CodeNoLeader, warden.CodeUnavailable, warden.CodeTimeout, warden.CodeCorrupt, warden.CodeForeign,
	warden.CodeUnsupported,
}

// acknowledged records, for each task that a node has just acknowledged, the time since the task
// was assigned. Tasks that the node knew before are past the state assigned, and are skipped.
func (c *counts) acknowledged(tasks []*api.Task) {
	now := time.Now().UnixNano()
	for _, t := range tasks {
		if t.GetStatus().GetState() == api.TaskState_TASK_ASSIGNED && t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			c.dispatch.Observe(time.Duration(now - t.GetMeta().GetUpdatedNs()))
		}
	}
}

// Facts adds this dispatcher's counters to f. It holds the locks that sessions need only briefly,
// to copy values.
func (d *Dispatcher) Facts(f *api.ManagerFacts) {
	d.mu.Lock()
	f.Sessions = uint64(len(d.sessions))
	d.mu.Unlock()
	for _, p := range d.counts.renewals.Read() {
		f.Renewals = append(f.Renewals, &api.RenewalCount{Reason: p.A, Result: p.B, Count: p.Count})
	}
	f.Dispatch = d.counts.dispatch.Read()
	f.NetworkPeers, f.NetworkSets, f.NetworkBytes, f.NetworkLag = uint64(d.feed.Peers()), d.counts.sets.Load(), d.counts.bytes.Load(), d.counts.lag.Read()
}
