// Package guest runs programs on a Linux host of another kind than this machine: a kernel of its
// own with cgroup v2, with systemd or without.
//
// The kernel is user-mode Linux, a program that Debian's package user-mode-linux has; it needs no
// virtualisation. The host sees this machine's files, and what it changes is in its memory alone
// (command boot). It has one processor, no network but loopback, and a fraction of this machine's
// speed. Its kernel has no packet filter for IPv4, so its tasks have no networks.
//
// With Own, the guest is a container of this machine's kernel instead: fast, with networks, and
// without limits for tasks. A Host is such a container that keeps its disk, for stories with
// several hosts.
//
// Programs are built here and run there. Whoever uses the package skips where Missing says why a
// guest cannot run.
package guest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

const (
	kernel = "linux.uml"
	// Shared is where the guest has the folder that it is run in.
	Shared = "/run/guest"
	// Var is an environment variable that the guest's jobs have.
	Var    = "WARDEN_GUEST"
	memory = 1024 << 20
)

// Guest is a host to boot and what to do there. The folder that it is run in has its programs, with
// command boot as "boot".
type Guest struct {
	// boot systemd, which runs the jobs as a service of its own; else process 1 runs them
	Systemd bool
	Own     bool  // on this machine's kernel, in namespaces
	Jobs    []Job // run in this order, also after one that failed
	// ShutDown makes systemd stop all units after the jobs. Otherwise the guest loses power.
	ShutDown bool
	// Disk is a folder on a tmpfs that keeps the changes of a container for its next boot. Such a
	// guest has no jobs, and runs until it is turned off.
	Disk string
	// TimerSlackNs is how late the guest's kernel may end a sleep. Run overwrites it with the
	// test's own slack; see tools/testreport/slack.go. A larger slack saves wake-ups, which are
	// costly in a guest.
	TimerSlackNs int
}

// Job is a program to run. Its output goes to NAME.out in the shared folder, as it comes.
type Job struct {
	Name string
	Args []string
	Env  []string
}

// Missing returns why this machine cannot run a guest; "" if it can.
func Missing() string {
	if os.Geteuid() != 0 {
		return "a guest needs root, to see this machine's files"
	}
	if _, err := exec.LookPath(kernel); err != nil {
		return "needs " + kernel + ": `make test-kernels` installs it and runs the test"
	}
	runtime.LockOSThread() // which traces the process
	defer runtime.UnlockOSThread()
	cmd := exec.Command("/bin/true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Ptrace: true}
	if err := cmd.Start(); err != nil {
		return "no guest runs here, since it needs ptrace(2) and a pid namespace: " + err.Error()
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait() // killed
	return ""
}

// Run boots the guest in the folder dir, runs its jobs and returns when it has ended. console has
// what its kernel and systemd said; the journal of systemd is in the folder. failed has why a job
// failed, by name. err is about the guest, not its jobs.
func (g Guest) Run(ctx context.Context, dir string) (failed map[string]string, console []byte, err error) {
	g.TimerSlackNs, _ = unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err := g.write(dir); err != nil {
		return nil, nil, err
	}
	// Each process of the guest is one of this machine. They end with the kernel, which is the
	// first of their namespace.
	attr := &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL, Setsid: !g.Own}
	running, kill := context.WithCancel(ctx)
	defer kill()
	cmd := testcluster.Emulator(running, kernel, fmt.Sprintf("mem=%dM", memory>>20), "uml_dir="+dir+"/",
		"root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro",
		"quiet", "con=null", "con0=fd:0,fd:1", "init="+filepath.Join(dir, "boot"), "--", dir)
	if g.Own {
		group, remove, err := ownGroup()
		if err != nil {
			return nil, nil, err
		}
		defer remove()
		attr.Cloneflags |= unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC
		attr.UseCgroupFD, attr.CgroupFD = true, int(group.Fd())
		cmd = exec.CommandContext(ctx, filepath.Join(dir, "boot"), dir)
	}
	out := &screen{kill: kill}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), "TMPDIR="+memoryDir(dir))
	cmd.SysProcAttr = attr
	cmd.WaitDelay = 10 * time.Second
	// a container that powers off is killed
	if err := cmd.Run(); err != nil && !out.halted && (!g.Own || ctx.Err() != nil) {
		return nil, out.text, errors.Join(ctx.Err(), err)
	}
	failed = map[string]string{}
	for _, job := range g.Jobs {
		status, err := os.ReadFile(filepath.Join(dir, job.Name+".status"))
		if err != nil {
			return nil, out.text, fmt.Errorf("the guest ended before job %s did", job.Name)
		}
		if string(status) != "ok" {
			failed[job.Name] = string(status)
		}
	}
	return failed, out.text, nil
}

// write leaves the description of the guest where command boot reads it.
func (g Guest) write(dir string) error {
	b, err := json.Marshal(g)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "guest.json"), b, 0o644)
}

// screen collects the output of a guest's console. It kills the kernel's process when the kernel
// reports its halt, because that process does not always exit by itself.
type screen struct {
	text   []byte
	halted bool
	kill   func()
}

func (s *screen) Write(p []byte) (int, error) {
	const last = "reboot: System halted"
	unseen := max(0, len(s.text)-len(last))
	if s.text = append(s.text, p...); bytes.Contains(s.text[unseen:], []byte(last)) {
		s.halted = true
		s.kill()
	}
	return len(p), nil
}

// ownGroup makes a v2 cgroup for a container. remove takes it away with all that its systemd has
// made there.
func ownGroup() (_ *os.File, remove func(), err error) {
	top := "/sys/fs/cgroup"
	if _, err := os.Stat(top + "/cgroup.procs"); err != nil {
		// This hierarchy stands beside those of version 1, and has no controllers. So the container
		// can stay below the test's cgroup, where tools/testreport counts its processor time.
		memberships, _ := os.ReadFile("/proc/self/cgroup")
		_, own, _ := strings.Cut(string(memberships), "\n0::")
		top += "/unified" + strings.TrimSpace(own)
	}
	dir, err := os.MkdirTemp(top, "warden-guest-")
	if err != nil {
		return nil, nil, fmt.Errorf("making a cgroup: %w", err)
	}
	clear := func() {
		var all []string
		_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				all = append(all, path)
			}
			return nil
		})
		for _, path := range slices.Backward(all) {
			// its processes are ending
			for end := time.Now().Add(5 * time.Second); unix.Rmdir(path) == unix.EBUSY && time.Now().Before(end); {
				time.Sleep(10 * time.Millisecond)
			}
		}
	}
	group, err := os.Open(dir)
	if err != nil {
		clear()
		return nil, nil, err
	}
	return group, func() { group.Close(); clear() }, nil
}

// memoryDir returns where the guest's memory is kept: on a tmpfs that has room, else in dir.
func memoryDir(dir string) string {
	var s unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &s); err == nil && s.Type == unix.TMPFS_MAGIC && int64(s.Bavail)*s.Bsize > memory {
		return "/dev/shm"
	}
	return dir
}
