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

// A v2 cgroup that contains processes cannot enable controllers for its children. So its processes
// are first moved to a child with one of these names.
const (
	daemonLeaf     = "warden-daemon" // for the daemon and any other process in its cgroup
	supervisorLeaf = "supervisor"    // for a supervisor, whose scope also holds its task's cgroup
)

// leaveTime is how long handDown retries while new processes keep appearing in the cgroup that it
// empties.
const leaveTime = 5 * time.Second

// ownUnified returns the daemon's own directory in the v2 hierarchy at mount. It strips daemonLeaf,
// because a restarted daemon may begin in the leaf that its predecessor created.
func ownUnified(mount string) string {
	return strings.TrimSuffix(unifiedOf("self", mount), "/"+daemonLeaf)
}

// scopesUnder returns the directory that contains the scopes of tasks, in the v2 hierarchy at
// mount. It is a sibling of systemd's own scope.
func scopesUnder(mount string) string {
	return filepath.Join(strings.TrimSuffix(unifiedOf("1", mount), "/init.scope"), systemd.Slice)
}

// unifiedOf returns the directory of a process in the v2 hierarchy at mount. It returns mount
// itself if that directory is not visible there.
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

// handDown enables the Controllers for the children of the v2 cgroup dir, and returns those that
// end up enabled. err explains why an available controller is missing.
//
// It first moves the processes of dir to the child named leaf. If it enabled cpu or pids before
// that, the kernel would make dir a threaded domain. Such a domain cannot delegate the memory
// controller, and its new children cannot hold processes (cgroups(7), "thread mode").
func handDown(dir, leaf string) (enabled []string, err error) {
	defer countDisks(dir)
	available := available(dir)
	if enabled = handedDown(dir); len(enabled) == len(available) {
		return enabled, nil
	}
	// Include the controllers that are already enabled, because the function empty may have to
	// disable them.
	wanted := append(slices.Clone(available), words(dir, "cgroup.subtree_control")...)
	for deadline := time.Now().Add(leaveTime); ; {
		if err = empty(dir, leaf); err == nil {
			for _, c := range wanted {
				err = errors.Join(err, Set(filepath.Join(dir, "cgroup.subtree_control"), "+"+c))
			}
		}
		// Both errors mean that a process has entered dir in the meantime. The kernel returns
		// EOPNOTSUPP instead of EBUSY once a threaded controller is enabled.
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

// countDisks enables the controller io for the children of dir, if that is possible. Warden uses io
// only to count, so a failure is ignored.
func countDisks(dir string) {
	if slices.Contains(words(dir, "cgroup.controllers"), "io") && !slices.Contains(words(dir, "cgroup.subtree_control"), "io") {
		_ = Set(filepath.Join(dir, "cgroup.subtree_control"), "+io")
	}
}

// available returns those Controllers that the v2 cgroup dir offers.
func available(dir string) (found []string) {
	for _, c := range Controllers {
		if slices.Contains(words(dir, "cgroup.controllers"), c) {
			found = append(found, c)
		}
	}
	return found
}

// handedDown returns those Controllers that are enabled for the children of dir. It returns none
// for a threaded domain.
func handedDown(dir string) (enabled []string) {
	// The root cgroup has no file cgroup.type.
	if kind := words(dir, "cgroup.type"); len(kind) > 0 && !slices.Equal(kind, []string{"domain"}) {
		return nil
	}
	for _, c := range Controllers {
		if slices.Contains(words(dir, "cgroup.subtree_control"), c) {
			enabled = append(enabled, c)
		}
	}
	return enabled
}

// empty moves all processes of dir to its child leaf. It skips the root cgroup, which may have both
// processes and children. It returns EBUSY if a process remains.
func empty(dir, leaf string) error {
	kind := words(dir, "cgroup.type")
	if len(kind) == 0 || len(members(dir)) == 0 {
		return nil
	}
	// New children of a threaded domain cannot hold processes. Disabling its controllers makes it a
	// normal domain again.
	if slices.Equal(kind, []string{"domain", "threaded"}) {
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
		// ESRCH means that the process has exited.
		if err := Set(filepath.Join(leaf, "cgroup.procs"), pid); err != nil && !errors.Is(err, unix.ESRCH) {
			failed = err
		}
	}
	if failed == nil && len(members(dir)) > 0 {
		failed = unix.EBUSY
	}
	return failed
}

// words returns the words of a control file, or none if the file cannot be read.
func words(dir, file string) []string {
	b, _ := os.ReadFile(filepath.Join(dir, file))
	return strings.Fields(string(b))
}
