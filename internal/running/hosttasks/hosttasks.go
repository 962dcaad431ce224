// Package hosttasks finds the sockets that tasks on the host network have opened. To the kernel,
// these sockets look like those of any program of the host. The package reads /proc, needs root,
// and skips the processes that it cannot read. It finds the tasks of all daemons of the host.
package hosttasks

import (
	"bytes"
	"fmt"
	"iter"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// The executors give each task one of these two marks, which distinguish tasks from other
// containers.
const (
	// Supervisor is the first argument of the process above a task of the process executor. The
	// second argument is the task's ID.
	Supervisor = "internal-supervise"
	// GateSocket is the path of a mount in each container of the docker executor. The source of the
	// mount lies in a folder that is named after the task's ID.
	GateSocket = "/.warden/gate"
)

// Socket is an open socket of a task's process.
type Socket struct {
	Inode   uint64
	pid, fd int
	task    origin
}

// Sockets yields the sockets of the tasks in the calling thread's network namespace. It reads a
// link for each process of the host, and one for each open file of each process of these tasks. A
// task can therefore make the search very slow, so the caller should hold no lock.
func Sockets() iter.Seq[Socket] {
	return func(yield func(Socket) bool) {
		network, _ := os.Readlink("/proc/thread-self/ns/net")
		all := newTree()
		for _, pid := range numbers("/proc") {
			if all.isOutside(pid) || link(pid, "ns/net") != network {
				continue
			}
			task := all.taskOf(pid)
			if task.id == "" {
				continue
			}
			for _, fd := range numbers(path(pid, "fd")) {
				text, isSocket := strings.CutPrefix(link(pid, "fd/"+strconv.Itoa(fd)), "socket:[")
				if !isSocket {
					continue
				}
				inode, err := strconv.ParseUint(strings.TrimSuffix(text, "]"), 10, 64)
				if err == nil && !yield(Socket{inode, pid, fd, task}) {
					return
				}
			}
		}
	}
}

// origin names the task that a process belongs to.
type origin struct {
	id    string // "" if the process belongs to no task
	first int    // the process at the top of the PID namespace
}

// tree finds the tasks of processes. It reads each process once, however deeply the processes are
// nested, and remembers the result. Make a new tree to get a current answer.
type tree struct {
	own   string // the PID namespace of this process
	known map[int]origin
}

func newTree() tree { return tree{link(os.Getpid(), "ns/pid"), map[int]origin{}} }

// isOutside reports whether the process is in no container.
func (t tree) isOutside(pid int) bool { return pid <= 0 || link(pid, "ns/pid") == t.own }

func (t tree) taskOf(pid int) origin {
	o, ok := t.known[pid]
	if ok || t.isOutside(pid) {
		return o
	}
	t.known[pid] = o // This ends the recursion if reused PIDs form a cycle.
	// A process that has called chroot does not see the mount of GateSocket, so the task of its
	// ancestors takes precedence.
	above := parent(pid)
	if o = t.taskOf(above); o.first == 0 {
		o.first = pid
		if args := strings.Split(string(read(above, "cmdline")), "\x00"); len(args) > 2 && args[1] == Supervisor {
			o.id = args[2]
		}
	}
	if o.id == "" {
		o.id = mountedID(read(pid, "mountinfo"))
	}
	t.known[pid] = o
	return o
}

// mountedID returns the name of the folder from which GateSocket is mounted, or "".
func mountedID(mountinfo []byte) string {
	for line := range strings.Lines(string(mountinfo)) {
		if fields := strings.Fields(line); len(fields) > 4 && fields[4] == GateSocket {
			return filepath.Base(filepath.Dir(strings.TrimSuffix(fields[3], "//deleted")))
		}
	}
	return ""
}

func parent(pid int) (parent int) {
	_, rest, _ := bytes.Cut(read(pid, "status"), []byte("\nPPid:"))
	_, _ = fmt.Sscan(string(rest), &parent)
	return parent
}

// Task is a running task. A reused PID cannot make it refer to another process.
type Task struct {
	ID    string
	pidfd int // of the first process
}

// Kill ends all processes of the task, so that none of them can open the port again.
func (t Task) Kill() error { return unix.PidfdSendSignal(t.pidfd, unix.SIGKILL, nil, 0) }

// At yields the tasks that have bound the TCP port at an overlapping address, whether they listen
// or not. A Task is valid only inside the loop. At finds nothing before Linux 5.6.
func At(at netip.AddrPort) iter.Seq[Task] {
	return func(yield func(Task) bool) {
		seen := map[string]bool{}
		for s := range Sockets() {
			id := s.task.id
			if seen[id] || !overlap(s.address(), at) {
				continue
			}
			pidfd, err := unix.PidfdOpen(s.task.first, 0)
			if err != nil {
				continue
			}
			// Either PID may have been reused before the pidfd was open.
			seen[id] = newTree().taskOf(s.pid) == s.task && overlap(s.address(), at)
			more := !seen[id] || yield(Task{id, pidfd})
			unix.Close(pidfd)
			if !more {
				return
			}
		}
	}
}

func overlap(a, b netip.AddrPort) bool {
	x, y := a.Addr().Unmap(), b.Addr().Unmap()
	return a.IsValid() && a.Port() == b.Port() && (x == y || x.IsUnspecified() || y.IsUnspecified())
}

// address returns the local address of a TCP socket that the process still has, or the zero value.
func (s Socket) address() (at netip.AddrPort) {
	pidfd, err := unix.PidfdOpen(s.pid, 0)
	if err != nil {
		return at
	}
	defer unix.Close(pidfd)
	fd, err := unix.PidfdGetfd(pidfd, s.fd, 0)
	if err != nil {
		return at
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	kind, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
	if unix.Fstat(fd, &stat) != nil || stat.Ino != s.Inode || kind != unix.SOCK_STREAM {
		return at
	}
	switch name, _ := unix.Getsockname(fd); name := name.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(name.Addr), uint16(name.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(name.Addr), uint16(name.Port))
	}
	return at
}

func path(pid int, name string) string { return fmt.Sprintf("/proc/%d/%s", pid, name) }

func link(pid int, name string) string {
	target, _ := os.Readlink(path(pid, name))
	return target
}

func read(pid int, name string) []byte {
	content, _ := os.ReadFile(path(pid, name))
	return content
}

// numbers returns the entries of a folder whose names are numbers.
func numbers(dir string) (all []int) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil {
			all = append(all, n)
		}
	}
	return all
}
