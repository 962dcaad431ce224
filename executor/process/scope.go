package process

import (
	"context"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/cgroups"
	"warden/internal/systemd"
)

// If systemd manages the cgroups, each task gets its own scope, which contains the supervisor and
// the task's cgroup. A single scope for all tasks would not work, because it could end with its
// last task just as the next one starts. DelegateSubgroup= would move the daemon itself into a
// child of its unit, but needs systemd 254.
const (
	scopeSuffix = ".scope"
	// scopeSignal is the signal that systemd sends to every process in the scope to stop it, for
	// example at shutdown. Only the supervisor treats this signal as a stop request: it sends the
	// program one SIGTERM and waits for the grace period. With systemd's default, the program would
	// get a SIGTERM from systemd, from the supervisor and from init.
	scopeSignal = unix.SIGWINCH
)

// scoped reports whether the parent of the task's cgroup is a systemd scope.
func (c cgroup) scoped() bool { return strings.HasSuffix(c.Parent, scopeSuffix) }

// enterScope asks systemd to create the task's scope and to move the process pid into it. The
// scope has no limit on processes, because the task's cgroup has one. systemd's default for scopes
// may be lower than the task's limit.
//
// At a shutdown, systemd waits for the task's grace period, however long its own default is. It
// stops the daemon first, so that no task starts meanwhile, and keeps the network and the local
// file systems until the task has ended.
func (c cgroup) enterScope(ctx context.Context, pid int, description string, grace time.Duration) error {
	return systemd.Enter(ctx, c.Parent, description, pid, map[string]any{"Slice": systemd.Slice, "Delegate": true, "KillSignal": int32(scopeSignal),
		"TasksMax": uint64(math.MaxUint64), "TimeoutStopUSec": uint64(stopTime(grace).Microseconds()),
		"Before": []string{"warden.service"}, "After": []string{"network.target", "local-fs.target"}})
}

// awaitScope waits until systemd has removed the scope of a task that has ended. Warden must not
// remove the scope's directory itself, because systemd would then not notice that the scope has
// ended.
func (c cgroup) awaitScope() {
	if !c.scoped() {
		return
	}
	for deadline := time.Now().Add(cgroups.RemoveTime); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if !slices.ContainsFunc(slices.Collect(maps.Values(c.Dirs)), func(dir string) bool { return cgroups.IsDir(filepath.Join(dir, c.Parent)) }) {
			return
		}
	}
}
