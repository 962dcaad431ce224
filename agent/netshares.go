package agent

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/executor"
	"warden/internal/network/egress"
)

// netSharesPause is the time between two looks at the shares of a running task.
const netSharesPause = time.Second

// followNetShares keeps the silent servers in the task's status up to date until ctx ends. It
// returns early for a task without network shares.
func (t *task) followNetShares(ctx context.Context) {
	user, able := t.exec.(executor.ShareUser)
	if !able {
		return
	}
	hasShares := false
	t.a.await(ctx, func() bool {
		// A guarded node must not wait for a manager, which could withhold the record.
		record := cmp.Or(t.record, t.signed.Task)
		hasShares = len(record.GetSpec().ShareServers()) > 0
		return record != nil
	})
	for hasShares && warden.Sleep(ctx, netSharesPause) {
		silent := user.SilentServers()
		t.a.mu.Lock()
		t.noteSilentServers(silent)
		t.a.mu.Unlock()
		t.obeyEgress(user)
	}
}

// noteSilentServers puts the servers into the task's status. The caller holds t.a.mu.
func (t *task) noteSilentServers(silent []string) {
	if slices.Equal(silent, t.silentServers) {
		return
	}
	t.silentServers = silent
	t.a.cfg.Logger.Warn("the silent servers of a task's shares have changed", "task_id", t.id, "silent", strings.Join(silent, " "))
	t.retell()
}

// obeyEgress stops the task if the zone's egress list forbids a share that the task has mounted.
// Nothing else ends the connection of a mount. The task fails, and its error names the entry.
func (t *task) obeyEgress(user executor.ShareUser) {
	t.a.mu.Lock()
	policy := t.a.taskPolicy
	isDue := policy.GetEgressListed() && policy != t.egressChecked && !t.stopping
	t.a.mu.Unlock()
	if !isDue {
		return
	}
	calls, list := user.ShareCalls(), policy.EgressList()
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	for _, call := range calls {
		if t.egressChecked = policy; !list.Allows(call) && !t.stopping {
			t.a.cfg.Logger.Info("stopping a task whose share the egress list forbids", "task_id", t.id, "share", call.String())
			zone := cmp.Or(t.record, t.signed.Task).GetSpec().GetZone()
			t.egressRefusal = "stopped because its share is no longer allowed: " + egress.Refusal(zone, call).Error()
			t.order(false)
		}
	}
}
