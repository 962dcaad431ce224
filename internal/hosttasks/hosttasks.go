// Package hosttasks finds the sockets that tasks on the host network have opened. To the kernel,
// these sockets look like those of any program of the host. The package reads /proc, needs root,
// and skips the processes that it cannot read.
package hosttasks

import (
	"bytes"
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// The executors give each task one of these two marks, which tell it from other containers.
const (
	// Supervisor is the first argument of the process above a task of the process executor.
	Supervisor = "internal-supervise"
	// Gate is the path of a mount in each container of the docker executor.
	Gate = "/.warden/init"
)

// Socket is an open socket of a task's process.
type Socket struct {
	Inode   uint64
	pid, fd int
}

// Sockets yields the sockets of the tasks in the calling thread's network namespace. It reads a
// link for each process of the host.
func Sockets() iter.Seq[Socket] {
	return func(yield func(Socket) bool) {
		network, _ := os.Readlink("/proc/thread-self/ns/net")
		processes := link(os.Getpid(), "ns/pid")
		for _, pid := range numbers("/proc") {
			if link(pid, "ns/pid") == processes || link(pid, "ns/net") != network || !isTask(pid) {
				continue
			}
			for _, fd := range numbers(path(pid, "fd")) {
				s := Socket{pid: pid, fd: fd}
				if _, err := fmt.Sscanf(link(pid, fmt.Sprint("fd/", fd)), "socket:[%d]", &s.Inode); err == nil && !yield(s) {
					return
				}
			}
		}
	}
}

// isTask reports whether a process belongs to a task of either executor.
func isTask(pid int) bool {
	if bytes.Contains(read(pid, "mountinfo"), []byte(" "+Gate+" ")) {
		return true
	}
	// The walk ends above the host's first process, whose parent is 0.
	for pid = parent(pid); pid > 0; pid = parent(pid) {
		if args := strings.Split(string(read(pid, "cmdline")), "\x00"); len(args) > 1 && args[1] == Supervisor {
			return true
		}
	}
	return false
}

func parent(pid int) (parent int) {
	_, rest, _ := bytes.Cut(read(pid, "status"), []byte("\nPPid:"))
	_, _ = fmt.Sscan(string(rest), &parent)
	return parent
}

// Process is a process of a task. It keeps referring to that process if its PID is reused.
type Process struct {
	PID   int
	pidfd int
}

// Kill ends the process.
func (p Process) Kill() error { return unix.PidfdSendSignal(p.pidfd, unix.SIGKILL, nil, 0) }

// At yields the processes of tasks that have bound a TCP port of the host, whether they listen or
// not. A Process is valid only inside the loop. At finds nothing before Linux 5.6.
func At(port uint16) iter.Seq[Process] {
	return func(yield func(Process) bool) {
		for s := range Sockets() {
			pidfd, err := unix.PidfdOpen(s.pid, 0)
			if err != nil {
				continue
			}
			more := !s.isAt(pidfd, port) || yield(Process{s.pid, pidfd})
			unix.Close(pidfd)
			if !more {
				return
			}
		}
	}
}

// isAt reports whether the process still has the socket, and the socket is bound to the TCP port.
func (s Socket) isAt(pidfd int, port uint16) bool {
	fd, err := unix.PidfdGetfd(pidfd, s.fd, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	kind, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
	if unix.Fstat(fd, &stat) != nil || stat.Ino != s.Inode || kind != unix.SOCK_STREAM {
		return false
	}
	switch name, _ := unix.Getsockname(fd); name := name.(type) {
	case *unix.SockaddrInet4:
		return name.Port == int(port)
	case *unix.SockaddrInet6:
		return name.Port == int(port)
	}
	return false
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
