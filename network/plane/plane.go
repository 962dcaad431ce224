// Package plane has the network process of a node, and the client that the daemon calls it with.
//
// The network process receives the network state from managers, by way of the daemon, and makes the host's network match it with network/rules,
// network/tunnel and network/names. It keeps running when the daemon stops, so that DNS and repairs work while the daemon is updated. Tasks talk to
// this process and never to the daemon, which holds the node's key. The only secrets of the process are the private keys of the tunnels.
//
// What must always hold: a network namespace has at most one network process. The process makes nothing on the host but its lock (see tunnel.Lock) before
// a task is attached or a published port needs an answer. When it dies, open connections continue, and the next process takes over what it finds. A process that has
// changed nothing on the host ends with its daemon.
package plane

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/systemd"
	"warden/network/tunnel"
)

// verb has a warden binary be the process. Its arguments are the version of the daemon that starts it, and the log level.
const verb = "internal-network"

// Files in the process's folder, which is its working directory: so that the path of the socket is never too long.
const (
	socketFile = "socket"
	lockFile   = "lock"
	logFile    = "log"
)

const (
	memoryLimit = "GOMEMLIMIT=128MiB" // the state of a network with 100,000 tasks takes some 60
	readyFD     = 3                   // where the process says that it listens, or why not
	memoryFD    = 4                   // what its daemon remembers, see memory.write
	firstCall   = 10 * time.Second    // the daemon that started it has connected by then
	lockTime    = 10 * time.Second    // for the one before to end
)

// canServe is whether this program calls Main. One that does not, as a test, would do something else if it were started as the process.
var canServe bool

// Main runs the network process, or the process of a tunnel, if args ask for one. In this case it does not return. A program that calls Start has to
// call Main first.
func Main(args []string) (handled bool) {
	canServe = true
	if tunnel.Main(args) {
		return true
	}
	if len(args) != 3 || args[1] != verb {
		return false
	}
	debug.SetTraceback("none") // a crash prints no memory
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{})
	unix.CloseOnExec(readyFD)
	unix.CloseOnExec(memoryFD)
	signal.Ignore(unix.SIGHUP, unix.SIGINT, unix.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	ready := os.NewFile(readyFD, "ready")
	logger := slog.New(slog.NewTextHandler(os.Stderr, nil))
	if err := run(ctx, args[2], logger, func() { fmt.Fprint(ready, readyWord); ready.Close() }); err != nil {
		logger.Error("the network process failed", "error", err)
		fmt.Fprint(ready, err)
		os.Exit(1)
	}
	os.Exit(0)
	return true
}

// readyWord is what the process says when it listens. All else is why it does not.
const readyWord = "ready"

// run serves in the working directory until ctx ends or nobody needs it.
func run(ctx context.Context, version string, logger *slog.Logger, ready func()) error {
	const op = "opening the socket of the node's network"
	lock, err := lockHere()
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := os.Remove(socketFile); err != nil && !errors.Is(err, fs.ErrNotExist) { // of one that was killed
		return warden.Recode(warden.CodeInternal, op, err)
	}
	syscall.Umask(0o177)
	l, err := net.Listen("unix", socketFile)
	syscall.Umask(0o077)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	ctx, cancel := whileReachable(ctx, l.(*net.UnixListener), logger)
	defer cancel()
	leaveUnit(ctx, logger)
	k := newKeeper(version, logger)
	defer k.close()
	memory := os.NewFile(memoryFD, "memory")
	_, take := k.begin()
	if err := read(memory, take); err != nil {
		logger.Warn("could not read the last network state; waiting for managers to send it", "error", err)
	}
	memory.Close()
	s := newServer(k)
	ready()
	return s.serve(ctx, l)
}

// leaveUnit moves the process, and those that it will start, out of the daemon's unit. Before the machine stops, they end after all tasks.
func leaveUnit(ctx context.Context, logger *slog.Logger) {
	if !systemd.Runs() {
		return
	}
	err := systemd.Enter(ctx, fmt.Sprintf("warden-network-%d.scope", os.Getpid()), "Warden network", os.Getpid(),
		map[string]any{"Slice": "system.slice", "Before": []string{systemd.Slice, "docker.service"}})
	if err != nil {
		logger.Warn("the network process stays in the unit of the daemon", "error", err)
	}
}

// lockHere makes sure that no other process serves in this folder.
func lockHere() (*os.File, error) {
	const op = "locking the folder of the node's network"
	f, err := os.OpenFile(lockFile, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	for deadline := time.Now().Add(lockTime); ; time.Sleep(5 * time.Millisecond) {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(deadline) {
			f.Close()
			return nil, warden.Recode(warden.CodeInUse, op, err)
		}
	}
}
