package orchestrator

import (
	"testing"
	"time"
)

// After a reset of the time, a failure from the future does not count against its node until then.
func TestFailuresFromTheFutureAreForgotten(t *testing.T) {
	now := time.Now()
	f := failures{"recent": {at: now.UnixNano()}, "future": {at: now.AddDate(1, 0, 0).UnixNano()}}
	f.count(now.UnixNano(), nil, nil)
	if _, kept := f["recent"]; !kept || len(f) != 1 {
		t.Errorf("failures = %v, want only the recent one", f)
	}
}
