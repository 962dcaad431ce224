// Package host has the helpers for a shutdown and a boot of this machine that the daemon, the agent
// and both executors share.
package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// BootID returns the kernel's ID of the current boot, or "" if it cannot be read. A PID that was
// recorded during another boot is meaningless.
func BootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}

// BootTime returns when this host started, by the clock as it is set at the moment. That is the
// start of process 1, because a host that is a container restarts without its kernel.
func BootTime() time.Time {
	var up unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &up); err != nil {
		return time.Time{}
	}
	ticks, _ := StartTicks(1) // Without it, the kernel's start counts.
	return time.Now().Add(time.Duration(ticks)*tick - time.Duration(up.Nano()))
}

// tick is the unit of times in /proc. Linux keeps it the same for all configurations of a kernel.
const tick = 10 * time.Millisecond

// Stat returns the parent of a process and its start time in clock ticks since boot, which are
// fields 4 and 22 of proc_pid_stat(5). The process name may contain spaces and parentheses, so the
// fields are found as the 2nd and the 20th after the name.
func Stat(pid int) (parent int, start uint64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	fields := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
	if len(fields) < 20 {
		return 0, 0, fmt.Errorf("/proc/%d/stat has too few fields", pid)
	}
	_, err = fmt.Sscan(fields[1]+" "+fields[19], &parent, &start)
	return parent, start, err
}

// StartTicks returns the start time that Stat returns.
func StartTicks(pid int) (uint64, error) {
	_, start, err := Stat(pid)
	return start, err
}

// Exited reports whether the process of a pidfd has exited, without blocking. As the argument of
// syscall.RawConn.Read, it waits for the exit in the runtime's poller and not in a thread.
func Exited(pidfd uintptr) bool {
	for {
		if n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 0); !errors.Is(err, unix.EINTR) {
			return n > 0 || err != nil
		}
	}
}

// killTime is how long KillAt waits for a process that it has killed. A frozen process, or one that
// waits for a dead disk, must not hold up a shutdown.
const killTime = 15 * time.Second

// KillAt waits until a process has exited, and kills it if it still runs at the given time. pidfd
// must have been opened with PIDFD_NONBLOCK. If ctx ends first, the process keeps running.
func KillAt(ctx context.Context, pidfd *os.File, at time.Time) error {
	conn, err := pidfd.SyscallConn()
	if err != nil {
		return err
	}
	kill := time.AfterFunc(time.Until(at), func() {
		_ = conn.Control(func(fd uintptr) { _ = unix.PidfdSendSignal(int(fd), unix.SIGKILL, nil, 0) })
		_ = pidfd.SetReadDeadline(time.Now().Add(killTime))
	})
	defer kill.Stop()
	defer context.AfterFunc(ctx, func() { _ = pidfd.SetReadDeadline(time.Now()) })()
	err = conn.Read(Exited)
	switch {
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return errors.New("the process did not end when it was killed")
}
