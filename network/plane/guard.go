package plane

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	tick = time.Second
	// How many ticks the process may be silent before it is replaced: at first, and at most.
	patience    = 30
	patienceMax = 16 * patience
)

// guard calls replace when nothing was heard for too long, until ctx ends. It counts its own ticks: a machine that stands still, or has no time for
// the daemon, raises no alarm. Each alarm doubles the patience, so that a process that is only slow gets through its work in the end.
func guard(ctx context.Context, heard <-chan struct{}, replace func(silence time.Duration)) {
	ticks := time.NewTicker(tick)
	defer ticks.Stop()
	for silent, most := 0, patience; ; {
		select {
		case <-heard:
			silent = 0
		case <-ticks.C:
			if silent++; silent == most {
				replace(time.Duration(silent) * tick)
				silent, most = 0, min(2*most, patienceMax)
			}
		case <-ctx.Done():
			return
		}
	}
}

// kill ends a process that hangs. Watch starts the next one, which takes over devices, rules and connections as they are.
func (c *Client) kill(silence time.Duration) {
	process, err := c.find()
	if process == nil && err == nil {
		return
	}
	if err == nil {
		c.cfg.Logger.Warn("the network process hangs; replacing it", "process", process.Pid, "silent_for", silence)
		err = process.Kill()
	}
	if err != nil {
		c.cfg.Logger.Error("could not end the network process, which hangs", "error", err)
	}
}

// find returns the process that listens on the socket; nil: there is none.
func (c *Client) find() (*os.Process, error) {
	conn, err := c.connect(context.Background()) // the kernel answers at once
	if err != nil {
		return nil, nil
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	var peer *unix.Ucred
	var failed error
	if err := raw.Control(func(fd uintptr) { peer, failed = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); err != nil || failed != nil {
		return nil, fmt.Errorf("asking who listens: %v, %w", err, failed)
	}
	process, err := os.FindProcess(int(peer.Pid))
	if err != nil {
		return nil, err
	}
	// If it has ended meanwhile, another may have got its number.
	own, err := os.Stat(c.dir)
	if err != nil {
		return nil, err
	}
	if at, err := os.Stat(fmt.Sprintf("/proc/%d/cwd", peer.Pid)); err != nil || !os.SameFile(at, own) {
		return nil, nil
	}
	return process, nil
}
