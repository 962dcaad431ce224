package daemon

import (
	"slices"
	"time"

	"warden"
	"warden/api"
)

// noteUnlock notes an attempt to unlock this manager for the audit log. err is nil if the attempt
// succeeded. A locked manager can neither seal a file nor reach the others, so it counts the failed
// attempts in memory, by user and code. The attempt that succeeds hands all notes to the manager,
// which commits them once there is a leader. The caller holds d.op.
func (d *Daemon) noteUnlock(actor *api.Actor, err error) {
	code := string(warden.CodeOf(err))
	if err != nil {
		d.logger.Warn("refused to unlock", "subject", actor.Kind+":"+actor.Name, "code", code)
	}
	i := slices.IndexFunc(d.unlocks, func(n *api.AuditNote) bool { return n.Code == code && n.Actor.Name == actor.Name })
	if i < 0 {
		i, d.unlocks = len(d.unlocks), append(d.unlocks, &api.AuditNote{Action: "unlock manager", Code: code, Actor: actor, OccurredNs: time.Now().UnixNano()})
	}
	d.unlocks[i].Count++
	d.mu.Lock()
	m, identity := d.manager, d.identity
	d.mu.Unlock()
	if err != nil || m == nil {
		return
	}
	id, _ := identity.now()
	self := &api.AuditObject{Kind: api.Kind_KIND_NODE, Id: id.NodeID, Name: d.cfg.hostname()}
	for _, n := range d.unlocks {
		n.Objects = []*api.AuditObject{self}
		m.Control().Note(n.Actor, n)
	}
	d.unlocks = nil
}
