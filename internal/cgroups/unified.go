package cgroups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/systemd"
)

// A v2 cgroup that has processes cannot hand controllers on, so these leave it for a child:
const (
	daemonLeaf     = "warden-daemon" // for the daemon, and whoever is in its cgroup with it
	supervisorLeaf = "supervisor"    // for a supervisor whose scope its task's cgroup is made in
)

// leaveTime is how long processes may go on to appear in a cgroup that is being emptied.
const leaveTime = 5 * time.Second

// ownUnified returns the daemon's own directory in the v2 hierarchy at mount. A daemon that starts where another one was may be in the
// leaf that handDown made.
func ownUnified(mount string) string {
	return strings.TrimSuffix(unifiedOf("self", mount), "/"+daemonLeaf)
}

// scopesUnder returns the directory that has the scopes of tasks, in the v2 hierarchy at mount. systemd's own scope is beside it.
func scopesUnder(mount string) string {
	return filepath.Join(strings.TrimSuffix(unifiedOf("1", mount), "/init.scope"), systemd.Slice)
}

// unifiedOf returns the directory of a process in the v2 hierarchy at mount; mount itself where that shows another part of it.
func unifiedOf(pid, mount string) string {
	own, _ := os.ReadFile("/proc/" + pid + "/cgroup")
	for line := range strings.Lines(string(own)) {
		if path, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			if dir := filepath.Join(mount, path); IsDir(dir) {
				return dir
			}
		}
	}
	return mount
}

func IsDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// handDown enables what limits tasks for the children of the v2 cgroup dir, and returns what is enabled then. err says why that is less
// than dir has. The processes of dir go to its child leaf first. If cpu or pids were enabled before, the kernel would take dir for a domain of
// threads, which can hand down no memory controller and has no place for processes in new children (cgroups(7), "thread mode").
func handDown(dir, leaf string) (enabled []string, err error) {
	available := available(dir)
	if enabled = handedDown(dir); len(enabled) == len(available) {
		return enabled, nil
	}
	wanted := append(slices.Clone(available), words(dir, "cgroup.subtree_control")...) // of which empty may have to disable some
	for deadline := time.Now().Add(leaveTime); ; {
		if err = empty(dir, leaf); err == nil {
			for _, c := range wanted {
				err = errors.Join(err, Set(filepath.Join(dir, "cgroup.subtree_control"), "+"+c))
			}
		}
		// Either says that a process has come meanwhile: EOPNOTSUPP once a controller of threads is enabled.
		if busy := errors.Is(err, unix.EBUSY) || errors.Is(err, unix.EOPNOTSUPP); !busy || time.Now().After(deadline) {
			break
		}
		time.Sleep(time.Millisecond)
	}
	if enabled = handedDown(dir); len(enabled) == len(available) {
		return enabled, nil
	}
	return enabled, fmt.Errorf("the cgroup %s delegates only %v of its controllers %v: %w", dir, enabled, available, err)
}

// available returns what the v2 cgroup dir has to limit tasks with.
func available(dir string) (found []string) {
	for _, c := range Controllers {
		if slices.Contains(words(dir, "cgroup.controllers"), c) {
			found = append(found, c)
		}
	}
	return found
}

// handedDown returns what limits tasks in the children of dir: nothing in a domain of threads.
func handedDown(dir string) (enabled []string) {
	if kind := words(dir, "cgroup.type"); len(kind) > 0 && !slices.Equal(kind, []string{"domain"}) { // the root has no such file
		return nil
	}
	for _, c := range Controllers {
		if slices.Contains(words(dir, "cgroup.subtree_control"), c) {
			enabled = append(enabled, c)
		}
	}
	return enabled
}

// empty moves all processes of dir to its child leaf. The root keeps its own: it may have some beside children. EBUSY: one is still there.
func empty(dir, leaf string) error {
	kind := words(dir, "cgroup.type")
	if len(kind) == 0 || len(members(dir)) == 0 {
		return nil
	}
	if slices.Equal(kind, []string{"domain", "threaded"}) { // new children have no place for processes until it is none
		for _, c := range words(dir, "cgroup.subtree_control") {
			if err := Set(filepath.Join(dir, "cgroup.subtree_control"), "-"+c); err != nil {
				return err
			}
		}
	}
	leaf = filepath.Join(dir, leaf)
	if err := os.Mkdir(leaf, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	var failed error
	for _, pid := range members(dir) {
		if err := Set(filepath.Join(leaf, "cgroup.procs"), pid); err != nil && !errors.Is(err, unix.ESRCH) { // it may have ended
			failed = err
		}
	}
	if failed == nil && len(members(dir)) > 0 {
		failed = unix.EBUSY
	}
	return failed
}

// words returns the words of a control file; none where it is not there.
func words(dir, file string) []string {
	b, _ := os.ReadFile(filepath.Join(dir, file))
	return strings.Fields(string(b))
}
