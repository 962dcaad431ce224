package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/internal/host"
)

// dockerd identifies one run of the engine. The API has no value that changes with each start, so
// the executor uses the engine's process. The zero value means that the process is unknown, as
// behind a proxy.
type dockerd struct {
	PID         int
	Ticks       uint64 // the start time of the process; detects reuse of the PID
	LiveRestore bool   `json:",omitempty"` // whether containers outlive the process
}

// gone reports whether the process is known to have exited.
func (d dockerd) gone() bool {
	if d.PID == 0 {
		return false
	}
	ticks, err := host.StartTicks(d.PID)
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) || err == nil && ticks != d.Ticks
}

// tookContainers reports whether the engine has exited, and its containers could not outlive it.
func (d dockerd) tookContainers() bool { return !d.LiveRestore && d.gone() }

// findDockerd returns the process that serves the engine's socket, or the zero value.
func (e *engine) findDockerd(ctx context.Context, liveRestore bool) dockerd {
	pid, err := e.answerer(ctx)
	name, _ := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "comm"))
	if err != nil || !strings.HasPrefix(string(name), "dockerd") {
		return dockerd{}
	}
	ticks, err := host.StartTicks(pid)
	if err != nil {
		return dockerd{}
	}
	return dockerd{PID: pid, Ticks: ticks, LiveRestore: liveRestore}
}

// answerer pings the engine on a new connection, and returns the PID of the process that wrote the
// answer. SO_PEERCRED would name systemd, which creates the socket on most hosts.
func (e *engine) answerer(ctx context.Context) (pid int, err error) {
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) (err error) {
		return errors.Join(c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PASSCRED, 1) }), err)
	}}
	conn, err := dialer.DialContext(ctx, "unix", strings.TrimPrefix(e.host, "unix://"))
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.WriteString(conn, "GET /_ping HTTP/1.0\r\n\r\n"); err != nil {
		return 0, err
	}
	control := make([]byte, unix.CmsgSpace(unix.SizeofUcred))
	_, n, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(make([]byte, 1024), control)
	if err != nil {
		return 0, err
	}
	header, data, _, err := unix.ParseOneSocketControlMessage(control[:n])
	if err != nil {
		return 0, err
	}
	sender, err := unix.ParseUnixCredentials(&unix.SocketControlMessage{Header: header, Data: data})
	if err != nil {
		return 0, err
	}
	return int(sender.Pid), nil
}

// engineProcess returns the run of the engine under which the task was last seen running.
func (t *task) engineProcess() dockerd {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.record.Engine
}

// noteDockerd updates the records of the running tasks after the engine has restarted or changed
// its configuration. It also completes the records of older daemons.
func (e *Executor) noteDockerd() {
	e.engine.mu.Lock()
	known := e.engine.info
	e.engine.mu.Unlock()
	if known == nil {
		return
	}
	e.mu.Lock()
	tasks := slices.Collect(maps.Values(e.tasks))
	e.mu.Unlock()
	for _, t := range tasks {
		t.mu.Lock()
		if t.record.Engine != known.process && !t.removed && t.isAlive() {
			t.record.Engine = known.process
			if err := t.save(); err != nil {
				e.logger.Warn("could not record the engine of a task", "task_id", t.id, "error", err)
			}
		}
		t.mu.Unlock()
	}
}
