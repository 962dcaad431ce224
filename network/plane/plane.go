// Package plane implements the network process of a node, and the client through which the daemon
// calls it.
//
// The network process receives the network state from managers through the daemon. It makes the
// host's network match that state, using network/rules, network/tunnel and network/names. It keeps
// running when the daemon stops, so that DNS and repairs work while the daemon is updated. The
// process is root, and holds the keys of the tunnels and the records of the node's tasks. It
// therefore leaves the queries of tasks and the replies of resolvers to a confined child.
//
// On a guarded node, the host follows only the part of the state that agrees with the zone's
// charter (package network/vetted), and every tunnel needs the zone's preshared key.
//
// Invariants: a network namespace has at most one network process. Until a task is attached or a
// port is published, the process creates nothing on the host except its lock (see tunnel.Lock).
// When the process dies, open connections continue, and the next process takes over the existing
// setup. A process that has changed nothing on the host exits with its daemon.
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
	"warden/network/names"
	"warden/network/tunnel"
)

// verb is the hidden command that runs warden as the network process. Its argument is the version
// of the daemon that starts it.
const verb = "internal-network"

// These files are in the process's folder. The folder is its working directory, so that the path of
// the socket is never too long.
const (
	socketFile = "socket"
	lockFile   = "lock"
	logFile    = "log"
	portsFile  = "ports.json" // see programs
	// guardedFile makes every process in the folder a guarded one, whichever program starts the
	// process. The file is empty, and exists until the network is removed from the host.
	guardedFile = "guarded"
)

const (
	memoryLimit = "GOMEMLIMIT=128MiB" // a state with 100,000 tasks takes about 60 MiB
	readyFD     = 3                   // the pipe to which the process writes readyWord or an error
	memoryFD    = 4                   // the pipe that carries the daemon's copy of the state
	firstCall   = 10 * time.Second    // how long an idle process waits for its daemon to connect
	lockTime    = 10 * time.Second    // how long to wait for the previous process to exit
)

// canServe is true if this program has called Main. Any other program, such as a test, would run
// its own main function if it were started as the network process.
var canServe bool

// Main runs the network process, a tunnel or the DNS server, if args ask for one. In this case it
// does not return. A program that calls Start has to call Main first.
func Main(args []string) (handled bool) {
	canServe = true
	if tunnel.Main(args) || names.Main(args) {
		return true
	}
	if len(args) != 3 || args[1] != verb {
		return false
	}
	debug.SetTraceback("none") // keep memory contents out of crash output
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

// readyWord is written to readyFD once the process listens. Any other text there is an error
// message.
const readyWord = "ready"

// run serves in the working directory until ctx ends or the process is not needed any more.
func run(ctx context.Context, version string, logger *slog.Logger, ready func()) error {
	const op = "opening the socket of the node's network"
	lock, err := lockHere()
	if err != nil {
		return err
	}
	defer lock.Close()
	// A process that was killed leaves its socket file behind.
	if err := os.Remove(socketFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	syscall.Umask(0o177)
	l, err := net.Listen("unix", socketFile)
	syscall.Umask(0o077)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	socket, err := watchSocket(l.(*net.UnixListener))
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, errors.Join(err, l.Close()))
	}
	ctx, cancel := socket.whileReachable(ctx, logger)
	defer cancel()
	leaveUnit(ctx, logger)
	privileged := dropPrivileges()
	rc := newReconciler(version, logger)
	defer rc.close()
	rc.mu.Lock()
	rc.privileged = privileged
	rc.mu.Unlock()
	memory := os.NewFile(memoryFD, "memory")
	_, take := rc.begin()
	if err := read(memory, take); err != nil {
		logger.Warn("could not read the last network state; waiting for managers to send it", "error", err)
	}
	memory.Close()
	s := newServer(rc)
	ready()
	return s.serve(ctx, socket)
}

// leaveUnit moves the process and its future children out of the daemon's systemd unit, into a
// scope of their own. At shutdown, systemd stops that scope after all tasks.
func leaveUnit(ctx context.Context, logger *slog.Logger) {
	if !systemd.Runs() {
		return
	}
	err := systemd.Enter(ctx, fmt.Sprintf("warden-network-%d.scope", os.Getpid()), "Warden network", os.Getpid(),
		map[string]any{"Slice": "system.slice", "Before": []string{systemd.Slice, "docker.service"},
			// A tunnel that was restarted during the shutdown has missed SIGTERM. By default,
			// systemd would wait 90 s for it.
			"TimeoutStopUSec": uint64((10 * time.Second).Microseconds())})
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
