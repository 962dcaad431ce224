// Package cgroups creates v1 and v2 cgroups that limit processes. If systemd manages the v2
// hierarchy, package systemd creates the scopes in it.
package cgroups

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/systemd"
)

// Controllers lists the controllers that limit tasks, in the order in which they are enabled.
var Controllers = []string{"memory", "cpu", "pids"}

// Accounting is the v1 controller that counts processor time. It limits nothing.
const Accounting = "cpuacct"

const cpuPeriod = 100_000 // microseconds

// RemoveTime is how long to wait for the processes of a cgroup to exit. A killed process can be
// slow to exit.
const RemoveTime = 10 * time.Second

// Limits are the resource limits of a task's cgroup. 0 means no limit.
type Limits struct{ NanoCPUs, MemoryBytes, Pids int64 }

// Hierarchies returns, for each controller, the directory under which to create cgroups. With
// cgroup v1 each controller has its own mount; with v2 they share one directory. A controller
// without a writable hierarchy is omitted, and err explains why an available v2 controller could
// not be enabled. Accounting is listed only if it has a hierarchy of its own.
//
// The v1 directories are at the top of their hierarchies, like Docker's. The v2 directory is the
// daemon's own cgroup or, if scoped is true, the slice in which systemd creates scopes for tasks.
func Hierarchies() (found map[string]string, scoped bool, err error) {
	found = map[string]string{}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return found, false, err
	}
	unified, accounting := "", ""
	for line := range strings.Lines(string(mounts)) {
		f := strings.Fields(line)
		if len(f) < 4 || unix.Access(f[1], unix.W_OK) != nil {
			continue
		}
		switch f[2] {
		case "cgroup":
			for option := range strings.SplitSeq(f[3], ",") {
				if slices.Contains(Controllers, option) {
					found[option] = f[1]
				} else if option == Accounting {
					accounting = f[1]
				}
			}
		case "cgroup2":
			unified = f[1]
		}
	}
	// A task must enter each v1 hierarchy only once.
	if accounting != "" && len(found) > 0 && !slices.Contains(slices.Collect(maps.Values(found)), accounting) {
		found[Accounting] = accounting
	}
	enabled := available(unified)
	if len(enabled) == 0 {
		return found, len(found) == 0 && unified != "" && systemd.Runs(), nil
	}
	dir := ownUnified(unified)
	if scoped = len(found) == 0 && systemd.Runs(); scoped {
		dir = scopesUnder(unified)
	} else {
		enabled, err = handDown(dir, daemonLeaf)
	}
	for _, c := range enabled {
		if found[c] == "" {
			found[c] = dir
		}
	}
	return found, scoped, err
}

// Make makes a cgroup in the hierarchy of a controller, and sets the controller's limit.
func Make(path, controller string, l Limits) error {
	v2, err := makeDir(path)
	for _, s := range settings(controller, v2, l) {
		if err == nil {
			err = Set(filepath.Join(path, s[0]), s[1])
		}
	}
	return err
}

// makeDir creates the directory of a cgroup, and its parent.
func makeDir(path string) (v2 bool, err error) {
	parent := filepath.Dir(path)
	for deadline := time.Now().Add(RemoveTime); ; {
		err = os.MkdirAll(parent, 0o755)
		if v2 = err == nil && IsUnified(parent); v2 {
			_, err = handDown(parent, supervisorLeaf)
		}
		if err == nil {
			err = os.Mkdir(path, 0o755)
		}
		if err == nil || errors.Is(err, fs.ErrExist) {
			return v2, nil
		}
		// Retry if the parent was removed concurrently. ENODEV means that this happened while one
		// of its files was open.
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENODEV) || time.Now().After(deadline) {
			return v2, err
		}
	}
}

// settings returns the control files and values that set a controller's limit.
func settings(controller string, v2 bool, l Limits) (s [][2]string) {
	// the kernel refuses less than a millisecond
	quota := strconv.FormatInt(max(l.NanoCPUs*cpuPeriod/1e9, 1000), 10)
	memory := strconv.FormatInt(l.MemoryBytes, 10)
	switch {
	case controller == "pids":
		return [][2]string{{"pids.max", strconv.FormatInt(l.Pids, 10)}}
	case controller == "cpu" && l.NanoCPUs > 0 && v2:
		return [][2]string{{"cpu.max", fmt.Sprintf("%s %d", quota, cpuPeriod)}}
	case controller == "cpu" && l.NanoCPUs > 0:
		return [][2]string{{"cpu.cfs_period_us", strconv.Itoa(cpuPeriod)}, {"cpu.cfs_quota_us", quota}}
	case controller == "memory" && l.MemoryBytes > 0 && v2:
		return [][2]string{{"memory.max", memory}, {"memory.swap.max?", "0"}}
	case controller == "memory" && l.MemoryBytes > 0:
		return [][2]string{{"memory.limit_in_bytes", memory}, {"memory.memsw.limit_in_bytes?", memory}}
	}
	return nil
}

// Set writes a control file. A trailing '?' in path marks a file that some kernels lack; it is then
// no error if the file is missing.
func Set(path, value string) error {
	path, optional := strings.CutSuffix(path, "?")
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if optional && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// IsUnified reports whether the directory is in a v2 hierarchy.
func IsUnified(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && s.Type == unix.CGROUP2_SUPER_MAGIC
}

func members(dir string) []string { return words(dir, "cgroup.procs") }

// Remove kills the processes of a cgroup and removes it. A missing cgroup is not an error. Remove
// retries for up to RemoveTime, because the kernel releases a cgroup only shortly after its last
// process has exited.
func Remove(path string) error {
	deadline := time.Now().Add(RemoveTime)
	for {
		for _, text := range members(path) {
			if pid, err := strconv.Atoi(text); err == nil && pid > 1 {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
		}
		err := os.Remove(path)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if time.Now().After(deadline) {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}
