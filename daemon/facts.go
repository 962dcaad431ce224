package daemon

import (
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/state/tally"
)

// counts holds the daemon's own counters. The agent and the manager have theirs.
type counts struct {
	installs tally.Pairs // installed leaves, keyed by "" and the result
}

func (c *counts) installed(err error) { c.installs.Add("", tally.Result(string(warden.CodeOf(err)))) }

// facts returns the daemon's counters and status. It works in every state of the daemon and is safe
// for concurrent use. It holds no lock while it calls the agent and the manager.
func (d *Daemon) facts() *api.Facts {
	n := &api.NodeFacts{}
	f := &api.Facts{TimeNs: time.Now().UnixNano(), Version: d.cfg.Version, Node: n}
	d.mu.Lock()
	n.State = d.state
	locked, i, a, m := d.locked, d.identity, d.agent, d.manager
	d.mu.Unlock()
	switch {
	case locked != nil:
		n.Role, n.LockState, n.UnlockKeyId = ca.RoleManager, "locked", locked.KeyID
		n.AutoUnlock = locked.HasHostKey()
	case i != nil:
		id, leaf := i.now()
		n.Role, n.LeafNotBeforeNs, n.LeafNotAfterNs = id.Role, leaf.NotBefore.UnixNano(), leaf.NotAfter.UnixNano()
		n.AutoUnlock = id.HostKey != nil
	}
	_, disk := d.lookAtDisks()
	n.DiskFreeBytes, n.DiskSizeBytes = uint64(disk.free), uint64(disk.size)
	_, failure := d.program.get()
	n.UnlockProgramFailing = failure != nil && n.Role == ca.RoleManager
	if n.AutoUnlock {
		n.UnlockProgramWorkedNs = d.program.worked.Load()
	}
	for _, p := range d.counts.installs.Read() {
		n.Installs = append(n.Installs, &api.RenewalCount{Result: p.B, Count: p.Count})
	}
	if a != nil {
		a.Facts(n)
	}
	if m != nil && i != nil {
		lock := d.lockStatus(i)
		n.LockState, n.UnlockKeyId, n.DekGeneration = lock.LockState, lock.UnlockKeyId, lock.DekGeneration
		m.Facts(f)
	}
	return f
}
