package refresh

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/host"
	"warden/taskspec"
)

// A program that has just started may not have installed its signal handlers yet, and a signal
// would kill it. The signal is therefore delayed until the program handles it or has been running
// for startMax.
const (
	startMax  = time.Minute
	startWait = 20 * time.Millisecond
	tick      = time.Second / 100 // the unit of times in /proc on all supported architectures
)

// tell sends the signals to the task's program. It does nothing if the program has exited. For
// executor.SignalReload, it leaves a note in the directory notes.
func tell(ctx context.Context, init Init, signals []string, notes string) error {
	for _, name := range signals {
		if name == executor.SignalReload {
			if err := os.WriteFile(filepath.Join(notes, dueNote), nil, 0o600); err != nil {
				return warden.Recode(warden.CodeInternal, "", err)
			}
			continue
		}
		n := unix.Signal(taskspec.SignalNumber(name))
		if n == 0 {
			return warden.Errorf(warden.CodeInvalid, "", "there is no signal %.40q", name)
		}
		if err := send(ctx, init, n, startMax); err != nil {
			return err
		}
	}
	return nil
}

// Signal sends a signal directly to the task's program, whether or not the program handles it. It
// does nothing if the program has exited.
func (i Init) Signal(n unix.Signal) error { return send(context.Background(), i, n, 0) }

// send sends a signal to the program as soon as the program is ready for it or has reached the age
// ageMax.
func send(ctx context.Context, init Init, n unix.Signal, ageMax time.Duration) error {
	p, pidfd, err := openProgram(init)
	if pidfd == nil {
		return err
	}
	defer pidfd.Close()
	for ageMax > 0 && p.age() < ageMax && !isReady(p.pid, n) && !host.Exited(pidfd.Fd()) {
		if !warden.Sleep(ctx, startWait) {
			return ctx.Err()
		}
	}
	if err = unix.PidfdSendSignal(int(pidfd.Fd()), n, nil, 0); errors.Is(err, unix.ESRCH) {
		return nil
	}
	return warden.Recode(warden.CodeInternal, "", os.NewSyscallError("pidfd_send_signal", err))
}

// OpenProgram returns a pidfd of the task's program, or nil if the program has exited. The caller
// must close it.
func (i Init) OpenProgram() (*os.File, error) {
	_, pidfd, err := openProgram(i)
	return pidfd, err
}

func openProgram(init Init) (process, *os.File, error) {
	for !init.ended() {
		p, err := program(init)
		if err != nil || p.pid == 0 {
			return p, nil, err
		}
		pidfd, err := unix.PidfdOpen(p.pid, 0)
		if errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EINVAL) {
			break
		} else if err != nil {
			return p, nil, warden.Recode(warden.CodeInternal, "", os.NewSyscallError("pidfd_open", err))
		}
		// Read the process again to verify that the pidfd refers to the program and not to a
		// process that reused its PID.
		if again, err := readProcess(p.pid); err == nil && again == p && !init.ended() {
			return p, os.NewFile(uintptr(pidfd), "pidfd"), nil
		}
		unix.Close(pidfd)
	}
	return process{}, nil, nil
}

// ended reports whether the task's process 1 has exited.
func (i Init) ended() bool { return unix.PidfdSendSignal(i.FD, 0, nil, 0) != nil }

// process identifies a process on the host and its parent.
type process struct {
	pid, parent int
	start       uint64 // start time in ticks since boot
}

func (p process) age() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		return startMax
	}
	return time.Duration(now.Nano()) - time.Duration(p.start)*tick
}

// program returns the task's program, or the zero value if the program has exited.
func program(init Init) (process, error) {
	if !init.IsProgram {
		return oldestChild(init.PID)
	}
	p, err := readProcess(init.PID)
	if err != nil {
		return process{}, nil
	}
	return p, nil
}

// oldestChild returns the program that an init has started, or the zero value if there is none. The
// program is the oldest child, because all orphans that an init adopts are younger. Warden's own
// runner, which a program inherits if it is process 1 of a container, does not count.
func oldestChild(init int) (p process, err error) {
	children, err := Children(init)
	if err != nil {
		return p, err
	}
	for _, pid := range children {
		c, err := readProcess(pid)
		if err == nil && c.parent == init && !isRunner(pid) && (p.pid == 0 || c.start < p.start || c.start == p.start && c.pid < p.pid) {
			p = c
		}
	}
	return p, nil
}

// isRunner reports whether a process is the runner of executor/docker.
func isRunner(pid int) bool {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return string(b) == "/.warden/init\x00internal-runner\x00"
}

// Children returns the process IDs of a process's children.
func Children(pid int) (pids []int, err error) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, path := range lists {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has ended
		}
		for word := range strings.FieldsSeq(string(b)) {
			if n, err := strconv.Atoi(word); err == nil {
				pids = append(pids, n)
			}
		}
	}
	if len(lists) > 0 {
		return pids, nil
	}
	entries, err := os.ReadDir("/proc") // fallback for kernels without the children files
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "looking for processes", err)
	}
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil {
			if p, err := readProcess(n); err == nil && p.parent == pid {
				pids = append(pids, n)
			}
		}
	}
	return pids, nil
}

func readProcess(pid int) (process, error) {
	parent, start, err := host.Stat(pid)
	return process{pid, parent, start}, err
}

// forwarders lists the beginnings of the names of inits that pass every signal on to their child.
var forwarders = []string{"tini", "dumb-init", "docker-init", "catatonit"}

// isReady reports whether the program can take the signal. An init that forwards signals is ready
// when its child is.
func isReady(pid int, n unix.Signal) bool {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if !slices.ContainsFunc(forwarders, func(f string) bool { return strings.HasPrefix(string(name), f) }) {
		return handles(pid, n)
	}
	child, err := oldestChild(pid)
	return err == nil && child.pid != 0 && handles(child.pid, n)
}

// handles reports whether the process has a handler for the signal, ignores it, or reads it from a
// signalfd, as s6 does.
func handles(pid int, n unix.Signal) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil || inMask(b, "SigCgt", n) || inMask(b, "SigIgn", n) {
		return true
	}
	if !inMask(b, "SigBlk", n) {
		return false
	}
	const fdsMax = 64 // a program opens its signalfd early
	for fd := range fdsMax {
		if info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%d", pid, fd)); inMask(info, "sigmask", n) {
			return true
		}
	}
	return false
}

// inMask reports whether a file of /proc has the signal in the mask on its line "key:".
func inMask(file []byte, key string, n unix.Signal) bool {
	for line := range strings.Lines(string(file)) {
		if value, ok := strings.CutPrefix(line, key+":"); ok {
			mask, err := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
			return err == nil && mask&(1<<(n-1)) != 0
		}
	}
	return false
}
