package audit

import (
	"bytes"
	"fmt"
	"strconv"
	"time"

	"warden"
	"warden/api"
)

// pruningSlack allows for the difference between the clocks of managers and that of an auditor.
const pruningSlack = time.Hour

// Pruning judges whether the retention explains where a cluster's log begins. Pass its method
// Record as Options.Record while verifying one export of the whole log. The zero value is ready.
//
// The pruned records are gone, so the judgement rests on the oldest record that is kept. Honest
// managers keep one record that is older than the retention, and all pruned ones are older still.
type Pruning struct {
	oldest    Head          // the first record of the export
	pruned    time.Time     // when the log says that the records before it were pruned
	retention time.Duration // the retention at that time, if a later record has changed it
	restored  bool          // the log has the record of a restore
}

// The texts that make a line worth parsing. No name can imitate them, because a line escapes the
// quotes in names.
var (
	pruneAction   = []byte(`,"action":"prune audit log"`)
	restoreAction = []byte(`,"action":"restore cluster"`)
	oldRetention  = []byte(`"old_audit_retention_seconds":`)
)

// Record takes the next record of the export.
func (p *Pruning) Record(number uint64, line []byte) {
	if p.oldest.Number == 0 {
		p.oldest, _ = Peek(line) // A line that does not parse has no time, and Early says so.
		p.oldest.Number = number
	}
	if p.oldest.Number == 1 || !bytes.Contains(line, pruneAction) && !bytes.Contains(line, restoreAction) && !bytes.Contains(line, oldRetention) {
		return
	}
	r, err := ParseRecord(line)
	if err != nil || r.GetCode() != "" {
		return
	}
	p.restored = p.restored || r.GetAction() == "restore cluster"
	for _, o := range r.GetObjects() {
		if r.GetAction() == "prune audit log" && numberIn(o, "first") == p.oldest.Number {
			p.pruned, p.retention = time.Unix(0, r.GetTimeNs()), 0
		}
		if p.retention == 0 {
			p.retention = time.Duration(min(numberIn(o, "old_audit_retention_seconds"), uint64(api.AuditRetentionMax/time.Second))) * time.Second
		}
	}
}

// numberIn returns the value of a field, or 0.
func numberIn(o *api.AuditObject, field string) (n uint64) {
	if values := o.Field(field); len(values) == 1 {
		n, _ = strconv.ParseUint(values[0], 10, 64)
	}
	return n
}

// Restored reports whether the log begins where it does because a backup lacked the earlier
// records. r is the result of the verification.
func (p *Pruning) Restored(r Result) bool {
	return r.First > 1 && p.pruned.IsZero() && p.restored && r.Last.Key.epoch > 0
}

// Early says why the pruned records may have been younger than the retention. It returns "" if they
// were old enough, or if a restore explains their absence. r is the result of the verification,
// retention is the cluster's present setting, and now is the time on the auditor's own clock.
func (p *Pruning) Early(r Result, retention time.Duration, now time.Time) string {
	if r.First <= 1 || p.Restored(r) {
		return ""
	}
	gone := recordsAre(1, r.First-1)
	if p.pruned.IsZero() || p.oldest.TimeNs == 0 {
		return gone + " missing, and the log has no record of their pruning"
	}
	if p.retention != 0 {
		retention = p.retention
	}
	// Managers may lie about the retention and the time of the pruning, so both get a bound.
	retention = max(retention, api.AuditRetentionMin)
	written, pruned := time.Unix(0, p.oldest.TimeNs), p.pruned
	if pruned.After(now) {
		pruned = now
	}
	if pruned.Sub(written) >= retention-pruningSlack {
		return ""
	}
	return fmt.Sprintf("%s pruned, perhaps earlier than the retention of %d days allows: the oldest record that is left is from %s, and the pruning is from %s",
		gone, retention/(24*time.Hour), warden.FormatTime(written), warden.FormatTime(p.pruned))
}
