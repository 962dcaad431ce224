package daemon

import (
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/tally"
)

// counts is what a daemon counts itself; its parts count the rest.
type counts struct {
	installs tally.Pairs // "" and result
}

func (c *counts) installed(err error) { c.installs.Add("", tally.Result(string(warden.CodeOf(err)))) }

// facts returns what this daemon counts and knows, in every state of it. Safe for concurrent use; no lock is held while its
// parts are asked.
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
	case i != nil:
		id, leaf := i.now()
		n.Role, n.LeafNotBeforeNs, n.LeafNotAfterNs = id.Role, leaf.NotBefore.UnixNano(), leaf.NotAfter.UnixNano()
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
