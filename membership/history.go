package membership

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"warden"
	"warden/api"
)

// KeepsHistory returns CodeInUse if the manager id may have audit records that no other manager
// has, because a demoted manager deletes its copy. It waits up to LeasePush for the others to
// report such records. Call it only on the leader.
func (m *Members) KeepsHistory(ctx context.Context, id string) error {
	op := "demoting manager " + id
	size, term := m.cfg.Store.Audit().Size(), m.cfg.Store.Term()
	for start := time.Now(); ; {
		v := m.cfg.Store.View()
		var others []*api.AuditSpan
		alone := true
		for _, n := range v.Managers() {
			if n.Id != id && n.EffectiveRole() == api.Role_ROLE_MANAGER {
				others = append(others, m.auditHeld(n.Id, warden.LeasePush)...)
				alone = false
			}
		}
		// The manager id may be down and return later, so its report counts at any age.
		own := m.auditHeld(id, math.MaxInt64)
		if len(own) == 0 && v.Node(id).GetWasManager() {
			// A new leader has no report yet, and must assume that the manager has every record.
			own = []*api.AuditSpan{{From: 1, To: size}}
		}
		only := heldOnlyBy(own, others, v.AuditFirst(), size)
		switch {
		case only == nil:
			return nil
		case !m.cfg.Store.IsLeader() || m.cfg.Store.Term() != term:
			return warden.Errorf(warden.CodeNotLeader, op, "the leader changed meanwhile")
		case alone || time.Since(start) > warden.LeasePush || !warden.Sleep(ctx, warden.ReportPeriod/20):
			return warden.Hint(warden.Errorf(warden.CodeInUse, op, "no other reachable manager has the audit records %d to %d", only.From, only.To),
				"wait until `wardenctl status` shows that the other managers have fetched the records. "+
					"To give the records up, remove this manager for good with `wardenctl node rm --force`")
		}
	}
}

// auditHeld returns the audit records that a manager has, or nil if its report is older than age.
func (m *Members) auditHeld(id string, age time.Duration) []*api.AuditSpan {
	if id == m.cfg.NodeID {
		return m.cfg.Store.Audit().Health().Held()
	}
	if r, ok := m.cfg.Reports.Reported(id); ok && time.Since(r.At) <= age {
		return r.AuditHeld
	}
	return nil
}

// heldOnlyBy returns the first run of records between first and last that is in own and not in
// others, or nil. Pure.
func heldOnlyBy(own, others []*api.AuditSpan, first, last uint64) *api.AuditSpan {
	others = slices.SortedFunc(slices.Values(others), func(a, b *api.AuditSpan) int { return cmp.Compare(a.GetFrom(), b.GetFrom()) })
	for _, span := range own {
		from, to := max(span.GetFrom(), first), min(span.GetTo(), last)
		for _, o := range others {
			if o.GetFrom() > from {
				to = min(to, o.GetFrom()-1)
				break
			}
			from = max(from, min(o.GetTo(), last)+1)
		}
		if from <= to {
			return &api.AuditSpan{From: from, To: to}
		}
	}
	return nil
}
