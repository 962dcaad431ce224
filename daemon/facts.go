package daemon

import (
	"time"

	"warden/api"
	"warden/ca"
)

// facts returns the daemon's counters and status. It works in every state of the daemon and is safe
// for concurrent use. It holds no lock while it calls the agent and the manager.
func (rep *reporter) facts() *api.Facts {
	n := &api.NodeFacts{}
	f := &api.Facts{TimeNs: time.Now().UnixNano(), Version: rep.cfg.Version, Node: n}
	now := rep.node.now()
	n.State = now.state
	locked, i, a, m := now.locked, now.identity, now.agent, now.manager
	switch {
	case now.lockedWorker() != nil:
		n.Role = ca.RoleWorker
	case locked != nil:
		n.Role, n.LockState, n.UnlockKeyId = ca.RoleManager, "locked", locked.KeyID
		n.AutoUnlock = locked.HasHostKey()
	case i != nil:
		id, leaf := i.now()
		n.Role, n.LeafNotBeforeNs, n.LeafNotAfterNs = id.Role, leaf.NotBefore.UnixNano(), leaf.NotAfter.UnixNano()
		n.AutoUnlock = id.HostKey != nil && id.Role == ca.RoleManager
	}
	_, disk := rep.lookAtDisks()
	n.DiskFreeBytes, n.DiskSizeBytes = uint64(disk.free), uint64(disk.size)
	_, failure := rep.unlocker.program.get()
	n.UnlockProgramFailing = failure != nil && n.Role == ca.RoleManager
	if n.AutoUnlock {
		n.UnlockProgramWorkedNs = rep.unlocker.program.worked.Load()
	}
	for _, p := range rep.installs.Read() {
		n.Installs = append(n.Installs, &api.RenewalCount{Result: p.B, Count: p.Count})
	}
	if a != nil {
		a.Facts(n)
	}
	if m != nil && i != nil {
		lock := rep.node.lockStatus(i)
		n.LockState, n.UnlockKeyId, n.DekGeneration = lock.LockState, lock.UnlockKeyId, lock.DekGeneration
		m.Facts(f)
	}
	return f
}
