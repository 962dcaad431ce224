package audit

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"warden/api"
)

// Early reports records that were pruned sooner than the retention at that time allowed, and
// missing records that neither a recorded pruning nor a restore explains.
func TestPruning(t *testing.T) {
	const day, first = 24 * time.Hour, 10
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	record := func(daysAgo time.Duration, action, field string, value time.Duration) *api.AuditRecord {
		r := &api.AuditRecord{TimeNs: now.Add(-daysAgo * day).UnixNano(), Action: action}
		if field != "" {
			r.Objects = []*api.AuditObject{{Kind: api.Kind_KIND_CLUSTER, Fields: []*api.AuditField{{Name: field, Values: []string{strconv.Itoa(int(value))}}}}}
		}
		return r
	}
	oldest := func(daysAgo time.Duration) *api.AuditRecord { return record(daysAgo, "exec", "", 0) }
	pruned := func(daysAgo time.Duration) *api.AuditRecord {
		return record(daysAgo, "prune audit log", "first", first)
	}
	changedFrom := func(days time.Duration) *api.AuditRecord {
		return record(1, "update cluster", "old_audit_retention_seconds", days*day/time.Second)
	}
	refused, restored := pruned(0), record(1, "restore cluster", "", 0)
	refused.Code = "denied"
	type log = []*api.AuditRecord
	for name, c := range map[string]struct {
		log       log
		retention time.Duration // in days
		epoch     uint64
		want      string
	}{
		"on time":                        {log{oldest(31), pruned(1)}, 30, 0, ""},
		"a day early":                    {log{oldest(30), pruned(1)}, 30, 0, "earlier than the retention of 30 days"},
		"early, and long ago":            {log{oldest(100), pruned(99)}, 30, 0, "earlier than the retention"},
		"with a pruning in the future":   {log{oldest(2), pruned(-40)}, 30, 0, "earlier than the retention"},
		"with an impossible retention":   {log{oldest(3), pruned(1)}, 1, 0, "retention of 7 days"},
		"before the retention grew":      {log{oldest(10), pruned(2), changedFrom(7), changedFrom(90)}, 400, 0, ""},
		"after the retention grew":       {log{oldest(10), changedFrom(7), pruned(0)}, 400, 0, "retention of 400 days"},
		"before the retention shrank":    {log{oldest(10), pruned(2), changedFrom(400)}, 7, 0, "retention of 400 days"},
		"without a record":               {log{oldest(500)}, 30, 0, "records 1 to 9 are missing"},
		"beyond the recorded pruning":    {log{oldest(500), record(1, "prune audit log", "first", first-1)}, 30, 0, "no record of their pruning"},
		"with only a refused pruning":    {log{oldest(500), refused}, 30, 0, "no record of their pruning"},
		"by a restore":                   {log{oldest(3), restored}, 30, 1, ""},
		"by a restore without an epoch":  {log{oldest(3), restored}, 30, 0, "no record of their pruning"},
		"early, after an honest restore": {log{oldest(3), restored, pruned(0)}, 30, 1, "earlier than the retention"},
	} {
		var p Pruning
		for i, r := range c.log {
			r.Number = first + uint64(i)
			p.Record(r.Number, AppendRecord(nil, r))
		}
		got := p.Early(Result{First: first, Last: &Checkpoint{Key: Key{epoch: c.epoch}}}, c.retention*day, now)
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("pruned %s: Early() = %q, want %q", name, got, c.want)
		}
	}
}
