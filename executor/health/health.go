// Package health runs a task's health check to find out whether its program works.
//
// The daemon decides when to check and evaluates the results (Follow). The check itself runs inside
// the task. The task's runner, which is Warden's init or a process beside a program that is process
// 1, starts the command with its own rights, which are those of the program (Runner). A check
// therefore has the program's namespaces, user, capabilities, limits, environment and working
// directory, and costs only one fork. The daemon and the runner communicate over a socket in the
// task's directory, which also lets a restarted daemon find the runner again.
//
// Invariants:
//   - A check and all its child processes are killed when the check times out or the daemon hangs
//     up.
//   - The result depends only on the command's exit status and time, never on what a check has left
//     behind.
//   - Only a short tail of a check's output is kept.
//   - The command is never written to disk.
//   - The daemon does not trust answers, because the program may be able to impersonate the runner.
//
// Stopping an unhealthy task is left to the caller of Follow. References: HEALTHCHECK in Docker's
// image format, unix(7).
package health

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/unixsocket"
	"warden/taskspec"
)

// Files of a task's directory.
const (
	recordFile = "health.json"
	socketFile = "health.sock"
)

// record holds the state that a restarted daemon needs to continue the checks. It is not synced to
// disk, because no task survives a power loss.
type record struct {
	Plan  taskspec.Health // without the Test field, which holds the command
	Began time.Time       // when the task started
	Known executor.Health
}

// Prepare creates the record and the socket for health checks in a task's directory. It must be
// called before the task starts. It returns the listening socket, which the task's runner passes
// to Runner.Serve. The caller must close the socket.
func Prepare(dir string, plan taskspec.Health) (*os.File, error) {
	const op = "preparing the task's health check"
	plan.Test = nil
	r := record{Plan: plan, Began: time.Now().UTC(), Known: executor.Health{State: executor.HealthStarting}}
	if err := r.save(dir); err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	l, err := unixsocket.ListenWithin("unixpacket", dir, socketFile)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	defer l.Close()
	socket, err := l.File()
	return socket, warden.Recode(warden.CodeInternal, op, err)
}

func (r record) save(dir string) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	next := filepath.Join(dir, recordFile+".new")
	if err := os.WriteFile(next, b, 0o600); err != nil {
		return err
	}
	return os.Rename(next, filepath.Join(dir, recordFile))
}

// Follow implements executor.Task.Health for the task whose directory is dir. It runs checks until
// ctx is done, the task ends, or the task becomes unhealthy.
func Follow(ctx context.Context, dir string, f func(executor.Health)) error {
	const op = "checking the task's health"
	b, err := os.ReadFile(filepath.Join(dir, recordFile))
	_, socketErr := os.Lstat(filepath.Join(dir, socketFile))
	noSocket := errors.Is(socketErr, fs.ErrNotExist)
	if errors.Is(err, fs.ErrNotExist) && noSocket {
		return nil // the task has no health check or has been removed
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	var r record
	// If a file is missing or damaged, report the task as unhealthy. It would otherwise run
	// unchecked forever.
	if json.Unmarshal(b, &r) != nil || noSocket {
		f(executor.Health{State: executor.HealthUnhealthy, Failure: "a file of the health check on the node is missing or damaged"})
		return nil
	}
	f(r.Known)
	c := checks{plan: complete(r.Plan), known: r.Known}
	wait := c.pause(time.Since(r.Began))
	if r.Known.State == executor.HealthHealthy {
		wait = rand.N(wait) // jitter, so that a restarted daemon does not check all tasks at once
	}
	for c.known.State != executor.HealthUnhealthy && warden.Sleep(ctx, wait) {
		age := time.Since(r.Began)
		a, err := ask(ctx, dir, c.plan.Timeout)
		switch {
		case ctx.Err() != nil || errors.Is(err, errEnded):
			return nil
		case err != nil:
			return warden.Recode(warden.CodeInternal, op, err)
		}
		if c.take(a.failure(c.plan.Timeout), age) {
			r.Known = c.known
			// If the write fails, for example on a full disk, a restarted daemon learns the state
			// from new checks.
			_ = r.save(dir)
			f(c.known)
		}
		wait = c.pause(time.Since(r.Began))
	}
	return nil
}

// errEnded means that the task's runner has exited.
var errEnded = errors.New("the task has ended")

// answerTime is the time that the runner gets, on top of the check's timeout, to kill the check's
// processes and to answer.
const answerTime = sweepTime + 10*time.Second

// ask makes the runner run one check and returns its answer. The error is errEnded, the error of
// ctx, or a fault of this daemon or its machine.
func ask(ctx context.Context, dir string, timeout time.Duration) (a answer, err error) {
	var conn *net.UnixConn
	err = unixsocket.Within("unixpacket", dir, socketFile, func(address *net.UnixAddr) error {
		conn, err = net.DialUnix(address.Net, nil, address)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		return a, errEnded
	} else if err != nil {
		return a, err
	}
	defer conn.Close() // closing the connection also aborts the check
	if err := conn.SetDeadline(time.Now().Add(timeout + answerTime)); err != nil {
		return a, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
	defer stop()
	b, err := json.Marshal(request{Timeout: timeout})
	if err != nil {
		return a, err
	}
	_, err = conn.Write(b)
	b = make([]byte, packetMax)
	n := 0
	if err == nil {
		n, err = conn.Read(b)
	}
	switch {
	// The runner is stopped or gets no CPU time.
	case errors.Is(err, os.ErrDeadlineExceeded):
		return answer{Late: true}, ctx.Err()
	case errors.Is(err, io.EOF), errors.Is(err, unix.ECONNRESET), errors.Is(err, unix.EPIPE), err == nil && n == 0:
		return a, errEnded
	case err != nil:
		return a, err
	}
	if json.Unmarshal(b[:n], &a) != nil {
		return answer{Problem: "the task sent a malformed answer"}, nil
	}
	return a, nil
}
