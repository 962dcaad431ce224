package cluster

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/store"
)

// KeyAlarms names the operators whose replaced key a manager has seen recently. The leader keeps
// such an alarm like a node's, under the ID of the key. Removing the key ends the alarm.
func KeyAlarms(ctx context.Context, s *core.Call, v *store.View) (found finding.List) {
	var keys, owners []string
	for _, o := range v.Operators() {
		for _, k := range o.Keys {
			if len(k.Replaced) > 0 {
				keys, owners = append(keys, k.Id), append(owners, o.Name)
			}
		}
	}
	if len(keys) == 0 {
		return nil
	}
	states, err := s.StatesOf(ctx, keys)
	if err != nil {
		return finding.List{finding.KeysUnchecked.New(err)}
	}
	for i, state := range states {
		if state.Message != "" {
			found.Add(finding.OperatorKeyCopied, owners[i], state.Message, keys[i])
		}
	}
	return report.PerNode(found)
}

// staticWarningMax is the longest time before its end at which a static key is reported.
const staticWarningMax = 14 * 24 * time.Hour

// ExpiringKeys finds the operators whose last static key is in the last quarter of its life. The
// finding lasts as long again after the expiry, while a program may be failing.
// Exported keys and those from OIDC do not count, because their owners can replace them. Pure.
func ExpiringKeys(operators []*api.Operator, now time.Time) (found finding.List) {
	for _, o := range operators {
		var last *api.OperatorKey
		for _, k := range o.Keys {
			if k.Static && k.ParentId == "" && k.Oidc == nil && k.ExpiresNs > last.GetExpiresNs() {
				last = k
			}
		}
		end := time.Unix(0, last.GetExpiresNs())
		if last != nil && end.Sub(now).Abs() < min(time.Duration(last.ExpiresNs-last.IssuedNs)/4, staticWarningMax) {
			found.Add(finding.StaticKeyExpiring, o.Name, warden.FormatTime(end))
		}
	}
	return found.Sorted().First(report.ProblemsMax, "and %d more static keys expire soon: see `wardenctl operator ls`")
}
