package orchestrator

import (
	"testing"
	"time"
)

// After a reset of the time, a failure that lies in the future is forgotten and does not count
// against its node.
func TestFailuresFromTheFutureAreForgotten(t *testing.T) {
	now := time.Now()
	f := failures{"recent": {at: now.UnixNano()}, "future": {at: now.AddDate(1, 0, 0).UnixNano()}}
	f.count(now.UnixNano(), nil, nil)
	if _, kept := f["recent"]; !kept || len(f) != 1 {
		t.Errorf("failures = %v, want only the recent one", f)
	}
}
