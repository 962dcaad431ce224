package plane

import (
	"context"
	"fmt"
	"os"
	"time"

	"warden/internal/unixsocket"
)

const (
	tick = time.Second
	// patience is the number of ticks for which the process may be silent before it is replaced.
	// The limit doubles with each replacement, up to patienceMax.
	patience    = 30
	patienceMax = 16 * patience
)

// watchdog finds a hung process. Until ctx ends, it calls replace whenever nothing has arrived on
// heard for too long. It counts its own ticks instead of reading the clock, so that a suspended or
// overloaded machine causes no false alarm. Each alarm doubles the timeout, so that a process that
// is merely slow eventually finishes its work.
func watchdog(ctx context.Context, heard <-chan struct{}, replace func(silence time.Duration)) {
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

// kill ends a process that hangs. Watch starts the next one, which takes over devices, rules and
// connections as they are.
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
		c.cfg.Logger.Error("could not kill the hung network process", "error", err)
	}
}

// find returns the process that listens on the socket, or nil if there is none.
func (c *Client) find() (*os.Process, error) {
	// No timeout is needed: the kernel completes the connection even if the process hangs.
	conn, err := c.connect(context.Background())
	if err != nil {
		return nil, nil
	}
	defer conn.Close()
	peer, err := unixsocket.Peer(conn)
	if err != nil {
		return nil, fmt.Errorf("finding the process that listens on the socket: %w", err)
	}
	process, err := os.FindProcess(int(peer.Pid))
	if err != nil {
		return nil, err
	}
	// The process may have exited and its PID may have been reused, so check its working directory.
	own, err := os.Stat(c.dir)
	if err != nil {
		return nil, err
	}
	if at, err := os.Stat(fmt.Sprintf("/proc/%d/cwd", peer.Pid)); err != nil || !os.SameFile(at, own) {
		return nil, nil
	}
	return process, nil
}
