package main

import (
	"bufio"
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
	"warden/api"
	"warden/internal/chans"
)

// devNode is one daemon of `warden dev`.
type devNode struct {
	name, dir, socket, log string
	address                netip.AddrPort
	inNetwork              func(f func() error) error // calls f in the node's network namespace

	cmd    *exec.Cmd
	exited chan struct{}
	conn   *grpc.ClientConn
}

// start runs the daemon as a child process, in a session of its own. After a restart, the daemon
// appends to the log file of its earlier run.
func (n *devNode) start() error {
	op := "starting " + n.name
	if err := os.MkdirAll(n.dir, 0o700); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if n.cmd == nil {
		flags |= os.O_TRUNC
	}
	log, err := os.OpenFile(n.log, flags, 0o666)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer log.Close()
	self, err := os.Executable()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	cmd := exec.Command(self, "run", "--state-dir", filepath.Join(n.dir, "state"), "--socket", n.socket,
		"--listen", n.address.String(), "--hostname", n.name, "--executor", "process")
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := n.inNetwork(cmd.Start); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }()
	n.cmd, n.exited = cmd, exited
	if n.conn == nil {
		n.conn, err = grpc.NewClient("unix://"+n.socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	}
	return err
}

func (n *devNode) awaitSocket(ctx context.Context) error {
	deadline := time.After(20 * time.Second)
	for {
		if c, err := net.Dial("unix", n.socket); err == nil {
			return c.Close()
		}
		select {
		case <-n.exited:
			return warden.Errorf(warden.CodeUnavailable, "starting "+n.name, "the daemon exited: %s", lastLine(n.log))
		case <-deadline:
			return warden.Errorf(warden.CodeTimeout, "starting "+n.name, "the daemon did not open its socket; see its log %s", n.log)
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func lastLine(path string) (last string) {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		last = s.Text()
	}
	return last
}

// stop makes the node leave the cluster, which ends its tasks and its network, and stops the
// daemon. If a user has paused or killed the daemon, stop first resumes or restarts it.
func (n *devNode) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_ = n.cmd.Process.Signal(syscall.SIGCONT)
	// A daemon that is dying still accepts signals, so only the call shows whether it is alive.
	if isGone := n.leave(ctx); isGone {
		if n.end(ctx); n.start() == nil {
			n.leave(ctx)
		}
	}
	n.end(ctx) // The daemon is stopped even if it cannot leave.
	n.conn.Close()
}

// leave asks the daemon to leave the cluster. It reports whether the daemon has exited or is about
// to exit.
func (n *devNode) leave(ctx context.Context) (isGone bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func(exited <-chan struct{}) { // ends with ctx
		select {
		case <-exited:
			cancel()
		case <-ctx.Done():
		}
	}(n.exited)
	err := n.awaitSocket(ctx)
	if err == nil {
		_, err = api.NewLocalClient(n.conn).Leave(ctx, &api.LeaveRequest{Force: true}, grpc.WaitForReady(true))
	}
	return err != nil && (chans.IsClosed(n.exited) || warden.CodeOf(api.FromError(err)) == warden.CodeUnavailable)
}

// end stops the daemon, and kills it when ctx ends.
func (n *devNode) end(ctx context.Context) {
	_ = n.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-n.exited:
	case <-ctx.Done():
		_ = n.cmd.Process.Kill()
	}
}
