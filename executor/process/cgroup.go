package process

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/cgroups"
)

// cgroup identifies the cgroup of one task. If Task is empty, it identifies the parent cgroup of
// all tasks of a state directory. The value is saved in the task's record, because a restarted
// daemon may run in a different cgroup.
type cgroup struct {
	Dirs   map[string]string `json:",omitempty"` // directory of each controller's hierarchy
	Parent string
	Task   string
}

func (c cgroup) paths() map[string]string {
	paths := map[string]string{}
	for controller, dir := range c.Dirs {
		paths[controller] = filepath.Join(dir, c.Parent, c.Task)
	}
	return paths
}

// create creates the cgroup with the limits l. Errors: CodeUnsupported if this machine cannot
// enforce a limit.
func (c cgroup) create(l cgroups.Limits) error {
	const op = "creating the task's cgroup"
	limited := map[string]bool{"cpu": l.NanoCPUs > 0, "memory": l.MemoryBytes > 0}
	for _, controller := range []string{"cpu", "memory"} {
		if limited[controller] && c.Dirs[controller] == "" {
			return warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "this node cannot enforce the limit: it has no writable %s cgroup", controller),
				"give the daemon a writable cgroup (systemd: Delegate=yes), or remove the limit")
		}
	}
	for controller, path := range c.paths() {
		if err := cgroups.Make(path, controller, l); err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	return nil
}

// start starts the command that make returns inside the cgroup. The caller must have locked its
// goroutine to its thread. make may be called twice.
//
// Moving a running process into a cgroup takes about 10 ms, during which the kernel blocks all
// forks and exits on the machine. start therefore moves the process only as a last resort. With
// cgroup v1, the calling thread enters the cgroup itself, which causes no such delay, and returns
// after the fork. With cgroup v2, the kernel creates the process directly in the cgroup (Linux
// 5.7).
func (c cgroup) start(make func() *exec.Cmd) (_ *exec.Cmd, err error) {
	const op = "starting the task's init in its cgroup"
	var homes []*os.File // thread lists of the cgroups that this thread returns to
	defer func() {
		for _, f := range homes {
			// If the thread stayed in the task's cgroup, it would be killed with the task.
			if _, herr := f.WriteString("0"); herr != nil {
				err = errors.Join(err, warden.Recode(warden.CodeInternal, "leaving the task's cgroup", herr))
			}
			f.Close()
		}
	}()
	cmd, into, late := make(), "", []string{}
	for controller, path := range c.paths() {
		if cgroups.IsUnified(path) {
			into = path // in cgroup v2, all controllers share one directory
			continue
		}
		home, herr := os.OpenFile(filepath.Join(ownGroup(controller, c.Dirs[controller]), threadsFile), os.O_WRONLY, 0)
		if herr == nil && cgroups.Set(filepath.Join(path, threadsFile), "0") == nil {
			homes = append(homes, home)
			continue
		}
		home.Close() // closing a nil file is harmless
		late = append(late, path)
	}
	if into != "" {
		dir, err := os.Open(into)
		if err != nil {
			return nil, warden.Recode(warden.CodeInternal, op, err)
		}
		defer dir.Close()
		cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, int(dir.Fd())
		if cmd.Start() == nil {
			return cmd, c.add(cmd.Process.Pid, late)
		}
		cmd, late = make(), append(late, into)
	}
	if err := cmd.Start(); err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	return cmd, c.add(cmd.Process.Pid, late)
}

// threadsFile lists the threads of a v1 cgroup. A thread joins the cgroup by writing "0" to it.
const threadsFile = "tasks"

// ownGroup returns the directory of the calling thread's cgroup in the v1 hierarchy of controller,
// which is mounted at mount. In a container that sees only its own part of the hierarchy, the
// result is mount itself.
func ownGroup(controller, mount string) string {
	b, _ := os.ReadFile("/proc/thread-self/cgroup")
	for line := range strings.Lines(string(b)) { // ID:controllers:path, cgroups(7)
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && slices.Contains(strings.Split(f[1], ","), controller) {
			dir := filepath.Join(mount, f[2])
			if _, err := os.Stat(dir); err == nil {
				return dir
			}
		}
	}
	return mount
}

// add moves the process pid into the cgroup directories in paths.
func (c cgroup) add(pid int, paths []string) error {
	for _, path := range paths {
		if err := cgroups.Set(filepath.Join(path, "cgroup.procs"), strconv.Itoa(pid)); err != nil {
			return warden.Recode(warden.CodeInternal, "moving the task into its cgroup", err)
		}
	}
	return nil
}

// openOOMCount opens the file in which the kernel counts the processes that it has killed because
// of the cgroup's memory limit. It returns nil if there is no such file.
func (c cgroup) openOOMCount() *os.File {
	if path, ok := c.paths()["memory"]; ok {
		for _, name := range []string{"memory.oom_control", "memory.events"} {
			// os.Open would add the file to the poller, which each event would then wake.
			if fd, err := unix.Open(filepath.Join(path, name), unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
				return os.NewFile(uintptr(fd), name)
			}
		}
	}
	return nil
}

// outOfMemory reads the file from openOOMCount, and reports whether the count is above 0.
func outOfMemory(file *os.File) bool {
	b, _ := io.ReadAll(file) // fails for a nil file
	for line := range bytes.Lines(b) {
		if count, ok := bytes.CutPrefix(bytes.TrimSpace(line), []byte("oom_kill ")); ok && string(count) != "0" {
			return true
		}
	}
	return false
}

// remove kills the remaining processes in the cgroup and deletes it. It also deletes the parent
// cgroup if no other task is left there. A missing cgroup is not an error.
func (c cgroup) remove() error {
	var failed error
	for _, path := range c.paths() {
		if err := cgroups.Remove(path); err != nil {
			failed = errors.Join(failed, err)
		}
		if !c.scoped() { // systemd removes a scope itself
			_ = os.Remove(filepath.Dir(path)) // fails while the parent has other tasks
		}
	}
	return warden.Wrap("removing the task's cgroup", failed)
}

// sweep removes the cgroups of this state directory's tasks that are not in keep.
func (e *Executor) sweep(keep map[string]bool) error {
	var failed error
	for _, dir := range e.cgroups {
		pattern := filepath.Join(dir, e.parent, "*")
		if e.scoped {
			pattern = filepath.Join(dir, e.parent+"-*"+scopeSuffix, "*")
		}
		groups, _ := filepath.Glob(pattern)
		for _, g := range groups {
			if id := filepath.Base(g); cgroups.IsDir(g) && warden.ValidID(id) && !keep[id] {
				failed = errors.Join(failed, cgroups.Remove(g))
			}
		}
		if len(keep) == 0 && !e.scoped {
			_ = os.Remove(filepath.Join(dir, e.parent))
		}
	}
	return failed
}
