// Package program runs a manager's unlock program as `PROGRAM wrap` and `PROGRAM unwrap`, with the
// data on standard input and output. docs/reference/keys-and-certificates.md has the contract.
//
// The program runs with the daemon's rights and environment, so only root may be able to change it.
// The package does not trust the program to end, to print little, or to end its children.
package program

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"warden"
	"warden/autolock"
	"warden/internal/rootpath"
)

const (
	timeout = 30 * time.Second
	// grace is the time between SIGTERM and SIGKILL. It also bounds the wait for a child that has
	// left the process group and keeps the program's output open.
	grace = 3 * time.Second

	outputMax  = 32 << 10 // bytes on standard output, and bytes on standard error
	messageMax = 600      // bytes of standard error that a message quotes

	// exitFinal is the exit code with which a program says that another attempt would do harm, as
	// with a wrong PIN. It is EX_NOPERM of sysexits.h.
	exitFinal = 77
)

// Program is an autolock.Wrapper. It is not safe for concurrent use.
type Program struct {
	ctx     context.Context
	path    string
	timeout time.Duration
	warning string
}

// New returns the program at an absolute path. When ctx ends, a running program is stopped.
func New(ctx context.Context, path string) *Program {
	return &Program{ctx: ctx, path: path, timeout: timeout}
}

// Wrap runs `PROGRAM wrap`. Errors: those of rootpath.Resolve; CodeTimeout; CodeTooLarge if the
// program prints too much; CodeUnavailable if it fails.
func (p *Program) Wrap(key []byte) ([]byte, error) {
	r := p.run("wrap", key)
	if r.err == nil {
		p.warning = r.message
	}
	return r.output, r.err
}

// Unwrap runs `PROGRAM unwrap`. The caller wipes the result. Errors: as for Wrap.
func (p *Program) Unwrap(wrapped []byte) ([]byte, error) {
	r := p.run("unwrap", wrapped)
	return r.output, r.err
}

// Warning returns what the last successful Wrap printed on standard error, as one line.
func (p *Program) Warning() string { return p.warning }

// Final reports whether err comes from a program that has asked not to be run again.
func Final(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == exitFinal
}

type result struct {
	output  []byte
	message string // from standard error
	err     error
}

func (p *Program) run(action string, input []byte) result {
	op := fmt.Sprintf("running `%s %s`", p.path, action)
	file, err := rootpath.Resolve(os.DirFS("/"), p.path)
	if err != nil {
		return result{err: warden.Hint(warden.Wrap(op, err), "install the program so that it and all folders above it belong to root, and nobody else can write to them")}
	}
	ctx, cancel := context.WithTimeoutCause(p.ctx, p.timeout, warden.Errorf(warden.CodeTimeout, "", "the program did not end within %v", p.timeout))
	defer cancel()
	cmd := &exec.Cmd{Path: file, Args: []string{p.path, action}, Dir: "/"}
	done := make(chan result, 1)
	// The goroutine ends with the process. A device driver can delay that even after SIGKILL.
	go func(input []byte) {
		defer clear(input)
		done <- execute(ctx, cmd, input)
	}(bytes.Clone(input))
	var r result
	select {
	case r = <-done:
	case <-ctx.Done():
		select {
		case r = <-done:
		case <-time.After(3 * grace):
			r.err = context.Cause(ctx)
		}
	}
	if r.err != nil && r.message != "" {
		r.err = warden.Errorf(warden.CodeOf(r.err), "", "%w: %s", r.err, r.message)
	}
	r.err = warden.Wrap(op, r.err)
	return r
}

// execute runs cmd until it exits or ctx ends, and then kills the rest of its process group.
func execute(ctx context.Context, cmd *exec.Cmd, input []byte) result {
	if ctx.Err() != nil {
		return result{err: context.Cause(ctx)}
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	stdout, stderr := &capture{abort: abort}, &capture{abort: abort}
	defer clear(stdout.data[:])
	defer clear(stderr.data[:])
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(input), stdout, stderr, grace
	// A new session has no terminal, so the program cannot prompt.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: unix.SIGTERM}
	runtime.LockOSThread() // The kernel sends Pdeathsig when the starting thread ends.
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		return result{err: warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the program does not start: %w", err),
			"make the file executable. A script needs Unix line ends, and a first line such as #!/bin/sh")}
	}
	endGroup(ctx, cmd.Process.Pid)
	err := cmd.Wait()
	r := result{message: oneLine(stderr.bytes())}
	switch {
	case ctx.Err() != nil:
		r.err = context.Cause(ctx)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		r.err = warden.Errorf(warden.CodeUnavailable, "", "%w", err)
	default:
		r.output = bytes.Clone(stdout.bytes())
	}
	return r
}

// endGroup waits until the leader of a process group has exited or ctx ends, and kills the group.
// It does not reap the leader, so the group's ID cannot pass to another process meanwhile.
func endGroup(ctx context.Context, pid int) {
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		for unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
		}
	}()
	select {
	case <-exited:
	case <-ctx.Done():
		_ = unix.Kill(-pid, unix.SIGTERM)
		select {
		case <-exited:
		case <-time.After(grace):
		}
	}
	_ = unix.Kill(-pid, unix.SIGKILL)
	<-exited
}

// capture collects one output of the program in memory that can be wiped.
type capture struct {
	data  [outputMax]byte
	n     int
	abort func(error) // called if the output does not fit
}

func (c *capture) Write(p []byte) (int, error) {
	defer clear(p) // p is the copy buffer of os/exec, which nobody else would wipe.
	n := copy(c.data[c.n:], p)
	c.n += n
	if n < len(p) {
		err := warden.Errorf(warden.CodeTooLarge, "", "the program printed more than %d bytes", outputMax)
		c.abort(err)
		return n, err
	}
	return n, nil
}

func (c *capture) bytes() []byte { return c.data[:c.n] }

// oneLine returns the end of a program's diagnostics as one printable line without host keys. The
// end is kept because programs name the cause of a failure last.
func oneLine(stderr []byte) string {
	words := strings.FieldsFunc(string(autolock.HideHostKeys(stderr)), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	line := strings.Join(words, " ")
	if len(line) > messageMax {
		line = "…" + line[len(line)-messageMax:]
	}
	return strings.ToValidUTF8(line, "")
}
