package docker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/internal/gate"
	"warden/internal/unixsocket"
	"warden/taskspec"
	"warden/tmpfsmount"
)

// Files of the state directory.
const (
	gateFile   = "gate"      // a copy of this binary
	socketFile = "gate.sock" // in a task's directory, until the task is recorded
)

// gateCopy tracks whether this binary has been copied to the state directory.
type gateCopy struct {
	self string
	late bool // whether the copy is delayed until it is needed

	sync.Mutex // guards the fields below; held while the copy is made
	done       bool
	trouble    error // the error of the last attempt
}

// placeGate copies the gate binary to the state directory, unless an earlier call has succeeded.
func (e *Executor) placeGate() error {
	e.gate.Lock()
	defer e.gate.Unlock()
	if !e.gate.done {
		e.gate.trouble = copyGate(e.gate.self, e.dir)
		e.gate.done = e.gate.trouble == nil
	}
	return e.gate.trouble
}

// copyGate copies the binary self to dir, unless an identical copy exists. Running containers keep
// the copy that they were started with.
func copyGate(self, dir string) error {
	op := "copying the gate to " + dir
	want, err := digest(self)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	path := filepath.Join(dir, gateFile)
	if have, err := digest(path); err == nil && bytes.Equal(have, want) {
		return warden.Recode(warden.CodeInternal, op, os.Chmod(path, 0o755))
	}
	return warden.Recode(warden.CodeInternal, op, copyFile(self, path))
}

func digest(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, f)
	return h.Sum(nil), err
}

// copyFile atomically replaces path with a copy of the file from.
func copyFile(from, path string) (err error) {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	next := path + ".next"
	_ = os.Remove(next)
	// A child that was forked meanwhile would keep the copy open for writing until its exec, and
	// the kernel refuses to run such a file.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, source)
	if err = errors.Join(err, f.Chmod(0o755), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(next))
	}
	return os.Rename(next, path)
}

// gateListener waits for the gate of one container.
type gateListener struct {
	*net.UnixListener
	path string
}

// listen creates the gate's socket in the task's directory. Only root can enter that directory, so
// the socket itself is mounted into the container.
func listen(dir string) (*gateListener, error) {
	const op = "creating the task's gate"
	l, err := unixsocket.ListenWithin("unixpacket", dir, socketFile)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	g := &gateListener{UnixListener: l, path: filepath.Join(dir, socketFile)}
	// The gate connects with the task's uid.
	if err := os.Chmod(g.path, 0o666); err != nil {
		g.Close()
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	return g, nil
}

// Close removes the socket, so that a restarted container cannot connect.
func (l *gateListener) Close() error {
	return errors.Join(os.Remove(l.path), l.UnixListener.Close())
}

// acceptPause is the interval at which accept calls alive while it waits for the gate.
const acceptPause = 500 * time.Millisecond

// accept waits for the gate to connect. It gives up after gate.Timeout, or as soon as alive returns
// an error.
func (l *gateListener) accept(ctx context.Context, alive func() error) (*gateConn, error) {
	const op = "waiting for the task's gate"
	stop := context.AfterFunc(ctx, func() { _ = l.SetDeadline(time.Now()) })
	defer stop()
	for deadline := time.Now().Add(gate.Timeout); ; {
		if err := l.SetDeadline(time.Now().Add(acceptPause)); err != nil {
			return nil, warden.Recode(warden.CodeInternal, op, err)
		}
		if err := ctx.Err(); err != nil {
			return nil, warden.Wrap(op, err)
		}
		conn, err := l.AcceptUnix()
		switch {
		case err == nil:
			g, err := newGateConn(conn)
			if err != nil {
				conn.Close()
			}
			return g, warden.Recode(warden.CodeInternal, op, err)
		case ctx.Err() != nil:
			return nil, warden.Wrap(op, ctx.Err())
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return nil, warden.Recode(warden.CodeInternal, op, err)
		case time.Now().After(deadline):
			return nil, warden.Errorf(warden.CodeTimeout, op, "the gate did not connect within %s", gate.Timeout)
		}
		if err := alive(); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
}

// gateConn is the daemon's connection to a gate. pid, uid and gid are the peer credentials that the
// kernel reports, as seen from the daemon's namespaces.
type gateConn struct {
	*net.UnixConn
	pid      int
	uid, gid uint32
	// hasOwnUID is true if the task runs as a uid that no other task has. Its volumes are then
	// id-mapped, so that it can use the files of earlier tasks.
	hasOwnUID bool
	// pidfd is verified to refer to the gate. It is nil once the task has taken it over.
	pidfd *os.File
}

func newGateConn(conn *net.UnixConn) (*gateConn, error) {
	cred, err := unixsocket.Peer(conn)
	if err != nil {
		return nil, err
	}
	if cred.Pid <= 0 {
		return nil, errors.New("the daemon cannot see the container's processes: daemon and engine are in different pid namespaces")
	}
	fd, err := unix.PidfdOpen(int(cred.Pid), unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("pidfd_open", err)
	}
	g := &gateConn{UnixConn: conn, pid: int(cred.Pid), uid: cred.Uid, gid: cred.Gid, pidfd: os.NewFile(uintptr(fd), "pidfd")}
	if err := errors.Join(g.SetDeadline(time.Now().Add(callTime)), g.say(gate.WordHello), gate.Await(g, gate.WordHere), g.SetDeadline(time.Now().Add(gate.Timeout))); err != nil {
		g.pidfd.Close()
		return nil, err
	}
	return g, nil
}

func (g *gateConn) say(word string) error {
	_, err := g.Write([]byte(word))
	return err
}

// Close closes the connection. Unless keep was called before, this ends the gate and its container.
func (g *gateConn) Close() error {
	if g.pidfd != nil {
		_ = g.pidfd.Close()
	}
	return g.UnixConn.Close()
}

// alive returns an error if the gate has exited.
func (g *gateConn) alive() error {
	if hasEnded(g.pidfd) {
		return errors.New("the gate has ended")
	}
	return nil
}

// owner returns the task's uid and gid and the id maps of its user namespace.
func (g *gateConn) owner() (o owner, err error) {
	uids, err := readIDMap(fmt.Sprintf("/proc/%d/uid_map", g.pid))
	if err != nil {
		return o, err
	}
	gids, err := readIDMap(fmt.Sprintf("/proc/%d/gid_map", g.pid))
	return owner{g.uid, g.gid, uids, gids}, err
}

// inject moves the secrets into the gate's mount namespace. It takes less than a millisecond.
func (p plan) inject(g *gateConn) error {
	if len(p.files) == 0 {
		return nil
	}
	const op = "giving the task its secrets"
	o, err := g.owner()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	files, err := p.mount(o)
	if err != nil {
		return err
	}
	replaced := g.withPidfd(func(fd int) error { return tmpfsmount.Replace(fd, warden.SecretsDir, files) })
	if errors.Is(replaced, unix.ELOOP) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s in the image is a symbolic link, or is below one", warden.SecretsDir),
			"build the image without that link")
	}
	return warden.Wrap(op, replaced)
}

// run tells the gate to start the program, and returns when the program is running and the task is
// recorded.
func (t *task) run(ctx context.Context, g *gateConn, p taskspec.Program, command []string) error {
	if err := g.giveCommands(t.e.taskDir(t.id), p.PidsLimit()); err != nil {
		return err
	}
	if p.Container.IsFirst(command) {
		return t.releaseFirst(ctx, g)
	}
	word := gate.WordRunOpen
	if p.Container.IsStrict() {
		word = gate.WordRun
	}
	if err := g.ask(ctx, word, gate.WordRunning); err != nil {
		return err
	}
	t.protect(t.record.PID)
	if err := t.save(); err != nil {
		return err
	}
	g.keep()
	return nil
}

// ask sends a word to the gate, and expects the answer want. If want is "", ask expects the gate to
// close the connection. If the gate refuses, ask returns the refusal as an error.
func (g *gateConn) ask(ctx context.Context, word, want string) error {
	const op = "starting the command"
	stop := context.AfterFunc(ctx, func() { _ = g.SetDeadline(time.Now()) })
	defer stop()
	if err := g.say(word); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	b := make([]byte, gate.PacketMax)
	n, err := g.Read(b)
	var r gate.Refusal
	switch {
	case ctx.Err() != nil:
		return warden.Wrap(op, ctx.Err())
	case err != nil && (want != "" || !errors.Is(err, io.EOF)):
		return warden.Recode(warden.CodeInternal, op, err)
	case string(b[:n]) == want:
		return nil
	case json.Unmarshal(b[:n], &r) != nil || r.Code != warden.CodeInvalid && r.Code != warden.CodeInternal:
		return warden.Errorf(warden.CodeInternal, op, "the gate sent an unknown answer")
	}
	return r.Err()
}

// keep tells the gate to continue without the daemon. A failed write is ignored, because the gate
// is already gone if the program has exited.
func (g *gateConn) keep() { _ = g.say(gate.WordKeep) }
