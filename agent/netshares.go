package agent

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/network/egress"
)

// netSharesPause is the time between two looks at the shares of a running task.
const netSharesPause = time.Second

// netShares is the state of a task's network shares. Agent.mu guards it.
type netShares struct {
	silent    []string        // the servers that do not answer
	allowedBy *api.TaskPolicy // the latest policy that the shares were checked against
	// the task's error, if it was stopped for a share that the list forbids
	refusal string
}

// problem names the silent servers for the task's status.
func (s *netShares) problem() string {
	return reportable("the share server " + strings.Join(s.silent, ", ") + " does not answer")
}

// follow keeps s and the status of its task up to date until ctx ends. It returns early for a task
// without network shares.
func (s *netShares) follow(ctx context.Context, t *task) {
	user, able := t.exec.(executor.ShareUser)
	if !able {
		return
	}
	look := func() {
		silent := user.SilentServers()
		t.a.mu.Lock()
		defer t.a.mu.Unlock()
		if !slices.Equal(silent, s.silent) {
			s.silent = silent
			t.a.cfg.Logger.Warn("the silent servers of a task's shares have changed", "task_id", t.id, "silent", strings.Join(silent, " "))
			t.retell()
		}
	}
	look() // An adopted task is reported before it has its record.
	hasShares := false
	t.a.await(ctx, func() bool {
		// A guarded node must not wait for a manager, which could withhold the record.
		record := cmp.Or(t.record, t.signed.Task)
		hasShares = len(record.GetSpec().ShareServers()) > 0
		return record != nil
	})
	for hasShares && warden.Sleep(ctx, netSharesPause) {
		look()
		s.obeyEgress(t, user)
	}
}

// obeyEgress stops the task if the zone's egress list forbids a share that the task has mounted.
// Nothing else ends the connection of a mount. The task fails, and its error names the entry.
func (s *netShares) obeyEgress(t *task, user executor.ShareUser) {
	t.a.mu.Lock()
	policy := t.a.taskPolicy
	isDue := policy.GetEgressListed() && policy != s.allowedBy && !t.stopping
	t.a.mu.Unlock()
	if !isDue {
		return
	}
	calls, list := user.ShareCalls(), policy.EgressList()
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	for _, call := range calls {
		if s.allowedBy = policy; !list.Allows(call) && !t.stopping {
			t.a.cfg.Logger.Info("stopping a task whose share the egress list forbids", "task_id", t.id, "share", call.String())
			zone := cmp.Or(t.record, t.signed.Task).GetSpec().GetZone()
			s.refusal = "stopped because its share is no longer allowed: " + egress.Refusal(zone, call).Error()
			t.order(false)
		}
	}
}
