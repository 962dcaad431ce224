package daemon

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// noteLocked keeps a note for the audit log about a call to this locked manager. A locked manager
// can neither seal a file nor reach the others, so it counts equal calls in memory. The caller
// holds u.op.
func (u *unlocker) noteLocked(actor *api.Actor, action string, err error, fields ...*api.AuditField) {
	code := string(warden.CodeOf(err))
	if err != nil {
		u.logger.Warn("refused to unlock", "subject", actor.Kind+":"+actor.Name, "code", code)
	}
	self := &api.AuditObject{Kind: api.Kind_KIND_NODE, Fields: fields}
	i := slices.IndexFunc(u.notes, func(n *api.AuditNote) bool {
		return n.Action == action && n.Code == code && n.Actor.Name == actor.Name && proto.Equal(n.Objects[0], self)
	})
	if i < 0 {
		i, u.notes = len(u.notes), append(u.notes, &api.AuditNote{Action: action, Code: code, Actor: actor,
			Objects: []*api.AuditObject{self}, OccurredNs: time.Now().UnixNano()})
	}
	u.notes[i].Count++
}

// numbersField returns one field with the numbers of shares, or no field if there are no numbers.
func numbersField(name string, numbers []uint32) []*api.AuditField {
	if len(numbers) == 0 {
		return nil
	}
	field := &api.AuditField{Name: name}
	for _, n := range numbers {
		field.Values = append(field.Values, fmt.Sprint(n))
	}
	return []*api.AuditField{field}
}

// noteUnlock notes an attempt to unlock this manager. err is nil if the attempt succeeded. The
// attempt that succeeds hands all notes to the manager, which commits them once there is a leader.
// The caller holds u.op.
func (u *unlocker) noteUnlock(actor *api.Actor, err error, fields ...*api.AuditField) {
	u.noteLocked(actor, "unlock manager", err, fields...)
	identity, m, _ := u.node.parts()
	if err != nil || m == nil {
		return
	}
	id, _ := identity.now()
	for _, n := range u.notes {
		n.Objects[0].Id, n.Objects[0].Name = id.NodeID, u.cfg.hostname()
		m.Control().Note(n.Actor, n)
	}
	u.notes = nil
}
