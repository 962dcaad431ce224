package process

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/cgroups"
	"warden/internal/systemd"
)

// Where systemd manages the cgroups, each task has a scope. The supervisor is in it, and the task's cgroup is made in it. (DelegateSubgroup= would
// put the daemon itself into a child of its unit, but needs systemd 254.) One scope for all tasks would end with the last of them, while the next one
// starts.
const (
	scopeSuffix = ".scope"
	// systemd ends a scope, as it does before the machine stops, by a signal to all that is in it. Only the supervisor takes this one for an
	// order, and gives the program its time after one SIGTERM; else the program would get one of everybody.
	scopeSignal = unix.SIGWINCH
)

// scoped reports whether the task's cgroup is in a scope of its own, which is the cgroup's parent then.
func (c cgroup) scoped() bool { return strings.HasSuffix(c.Parent, scopeSuffix) }

// enterScope has systemd make the task's scope and move the process pid there.
func (c cgroup) enterScope(ctx context.Context, pid int, description string) error {
	return systemd.Enter(ctx, c.Parent, description, pid, map[string]any{"Slice": systemd.Slice, "Delegate": true, "KillSignal": int32(scopeSignal)})
}

// awaitScope waits until systemd has taken away the scope of a task that is gone. Its directory is systemd's: it would not notice that the
// scope is over if somebody else removed it.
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
