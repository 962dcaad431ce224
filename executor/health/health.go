// Package health finds out whether the program of a task works, by the task's own health check.
//
// The daemon decides when to check, and what follows from the answers (Follow). The check itself runs in the task: its process 1, which is Warden's in
// both executors, starts the command as it has started the program (Runner). So a check has the program's namespaces, user, capabilities, limits,
// environment and folder, and costs a fork and no more. They speak over a socket in the task's directory, by which the next daemon finds process 1 again.
//
// What must always hold: a check and all that it has started end after its time, or with the daemon's interest; of its output so much is kept as people
// read; the command is on no disk. The daemon trusts no answer: the program may be able to give it in the place of process 1.
//
// A task is ended by whoever called Follow. References: the HEALTHCHECK of Docker's image format, unix(7).
package health

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
	"warden/taskspec"
)

// Files of a task's directory.
const (
	recordFile = "health.json"
	socketFile = "health.sock"
)

// record is what the next daemon needs to go on. It need not survive a loss of power, since no task does.
type record struct {
	Plan  taskspec.Health // without its test
	Began time.Time       // the task
	Known executor.Health
}

// Prepare makes what the checks of a task need in its directory, before the task starts. It returns the socket for its process 1, which is to call
// Runner.Serve. The caller closes it.
func Prepare(dir string, plan taskspec.Health) (*os.File, error) {
	const op = "preparing the task's health check"
	plan.Test = nil
	r := record{Plan: plan, Began: time.Now().UTC(), Known: executor.Health{State: executor.HealthStarting}}
	if err := r.save(dir); err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	var socket *os.File
	err := at(dir, func(address *net.UnixAddr) error {
		l, err := net.ListenUnix(address.Net, address)
		if err != nil {
			return err
		}
		defer l.Close()
		l.SetUnlinkOnClose(false)
		socket, err = l.File()
		return err
	})
	return socket, warden.Recode(warden.CodeInternal, op, err)
}

// at calls f with the address of the socket in a task's directory. The path of a socket has at most 107 bytes.
func at(dir string, f func(*net.UnixAddr) error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return f(&net.UnixAddr{Net: "unixpacket", Name: fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), socketFile)})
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

// Follow has the task with the directory checked until ctx or the task ends, or the task is unhealthy, as executor.Task.Health says.
func Follow(ctx context.Context, dir string, f func(executor.Health)) error {
	const op = "checking the task's health"
	b, err := os.ReadFile(filepath.Join(dir, recordFile))
	_, socketErr := os.Lstat(filepath.Join(dir, socketFile))
	noSocket := errors.Is(socketErr, fs.ErrNotExist)
	if errors.Is(err, fs.ErrNotExist) && noSocket {
		return nil // it has no health check, or is gone
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	var r record
	if json.Unmarshal(b, &r) != nil || noSocket { // The task would otherwise run unchecked for ever.
		f(executor.Health{State: executor.HealthUnhealthy, Failure: "a file of the health check on the node is missing or damaged"})
		return nil
	}
	f(r.Known)
	c := checks{plan: complete(r.Plan), known: r.Known}
	wait := c.pause(time.Since(r.Began))
	if r.Known.State == executor.HealthHealthy {
		wait = rand.N(wait) // a daemon that has started again does not check all tasks at once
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
			_ = r.save(dir) // on a full disk, the next daemon finds out by itself
			f(c.known)
		}
		wait = c.pause(time.Since(r.Began))
	}
	return nil
}

// errEnded says that the task's process 1 is not there any more.
var errEnded = errors.New("the task has ended")

// answerTime is how long process 1 may take beyond the time of a check, to end what that has started and to answer.
const answerTime = sweepTime + 10*time.Second

// ask has process 1 run a check. Errors: errEnded; that of ctx; else what is wrong with this daemon or its machine.
func ask(ctx context.Context, dir string, timeout time.Duration) (a answer, err error) {
	var conn *net.UnixConn
	err = at(dir, func(address *net.UnixAddr) error {
		conn, err = net.DialUnix(address.Net, nil, address)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		return a, errEnded
	} else if err != nil {
		return a, err
	}
	defer conn.Close() // ends the check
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
	case errors.Is(err, os.ErrDeadlineExceeded): // its process 1 is stopped, or has no time to run
		return answer{Late: true}, ctx.Err()
	case errors.Is(err, io.EOF), errors.Is(err, unix.ECONNRESET), errors.Is(err, unix.EPIPE), err == nil && n == 0:
		return a, errEnded
	case err != nil:
		return a, err
	}
	if json.Unmarshal(b[:n], &a) != nil {
		return answer{Problem: "it was answered with nonsense"}, nil
	}
	return a, nil
}
