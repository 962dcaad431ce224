package liveness

import (
	"context"
	"time"

	"warden"
)

// Run periodically checks for nodes that have stopped answering, until ctx ends.
//
// Deprecated: use Leader.Run, which also engages and releases the brake.
func (t *Table) Run(ctx context.Context) {
	for warden.Sleep(ctx, warden.ReportPeriod) {
		t.mu.Lock()
		t.noticeAll(time.Now())
		t.mu.Unlock()
	}
}
