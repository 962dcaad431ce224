// Package sandbox starts the children that parse what tasks, registries and strangers send, so that
// a flaw in a parser does not cost the host. A child is the running program, started again with the
// verb of its [Kind]. It gets its sockets and data from its parent, over a [Link].
//
// Invariants:
//   - Before its first input, a child has its own uid, no capability, an empty root, its own
//     namespaces for processes and IPC, and a seccomp filter that lists the allowed calls.
//   - If the host denies a part of that, the child does not start, or [Faults] names the part.
//   - A parent takes no file from a child, and bounds all that it reads from it.
//   - A child stays in its parent's cgroup, whose limit on swap thus applies.
//
// Reference: README.privsep of OpenSSH.
package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// A Program is the code of a child.
type Program struct {
	Kind *Kind
	// Prepare is optional. It runs in the child before the confinement, and must read no input.
	Prepare func() error
	// Serve runs confined. Unless the kind outlives its parent, Serve releases what it holds and
	// returns when the link ends.
	Serve func(parent *Link) error

	hasMain bool
}

// Main runs the child if args ask for it. In this case Main does not return.
func (p *Program) Main(args []string) (handled bool) {
	p.hasMain = true
	if len(args) < 2 || args[1] != p.Kind.Verb {
		return false
	}
	// os.Exit would sleep for a second under the race detector.
	if err := p.run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		unix.Exit(1)
	}
	unix.Exit(0)
	return true
}

// Options holds what a child's process gets at its start.
type Options struct {
	Args  []string   // after the verb
	Env   []string   // the child inherits no variable
	Files []*os.File // the descriptors from 3 on
}

// A Child is the parent's handle of a running child.
type Child struct {
	*Link
	Pid int // 0 if the child is a goroutine

	kind   *Kind
	kill   func()
	exited chan struct{}
	end    error // how the child has ended; valid after exited is closed
}

// Exited returns a channel that is closed when the child has ended.
func (c *Child) Exited() <-chan struct{} { return c.exited }

// Stop ends the child, waits for it, and returns how it has ended. Stop may be repeated.
func (c *Child) Stop() error {
	c.kill()
	c.Close()
	<-c.exited
	return c.end
}

// Start starts a child, and returns when it is confined. The caller must stop it, or close the link
// of a child that outlives its parent.
//
// A program that has not called Main cannot be started as a child. Start then runs Prepare and
// Serve in this process, unconfined and without the options, so that the packages of the children
// also work as libraries.
func (p *Program) Start(o Options) (*Child, error) {
	if !p.hasMain && (p.Kind.Strict || p.Kind.Outlives) {
		return nil, fmt.Errorf("this program does not call the function Main of %s", p.Kind.Name)
	}
	link, childEnd, err := Pair()
	if err != nil {
		return nil, err
	}
	c := &Child{Link: link, kind: p.Kind, kill: func() {}, exited: make(chan struct{})}
	if p.hasMain {
		err = c.startProcess(childEnd, o)
	} else {
		err = c.startGoroutine(childEnd, p)
	}
	if err != nil {
		link.Close()
		return nil, err
	}
	return c, nil
}

// startGoroutine takes over childEnd.
func (c *Child) startGoroutine(childEnd *os.File, p *Program) error {
	defer childEnd.Close()
	if p.Prepare != nil {
		if err := p.Prepare(); err != nil {
			return err
		}
	}
	parent, err := Open(childEnd)
	if err != nil {
		return err
	}
	go func() { // ends with the link
		defer close(c.exited)
		defer parent.Close()
		c.end = p.Serve(parent)
	}()
	return nil
}

// startProcess takes over childEnd.
func (c *Child) startProcess(childEnd *os.File, o Options) error {
	namespaces := uintptr(unix.CLONE_NEWPID | unix.CLONE_NEWIPC)
	if !c.kind.HostNetwork {
		namespaces |= unix.CLONE_NEWNET
	}
	var missing []string
	err := c.spawn(childEnd, o, namespaces)
	// clone(2) gives these errors for a missing capability, a limit and a missing feature.
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EINVAL) {
		missing = append(missing, fmt.Sprintf("creating namespaces: %v", errors.Unwrap(err)))
		err = c.spawn(childEnd, o, 0)
	}
	childEnd.Close()
	if err != nil {
		return err
	}
	failures, err := c.Call(Message{Data: []byte(strconv.Itoa(len(o.Files)))})
	if err != nil {
		if end := c.Stop(); !IsRefusal(err) {
			return fmt.Errorf("%w (%v)", err, end)
		}
		return err
	}
	if len(failures.Data) > 0 {
		missing = append(missing, string(failures.Data))
	}
	if shared := c.SharedUser(); shared != nil && !c.kind.Strict {
		missing = append(missing, "it runs as nobody, because "+shared.Error())
	}
	if len(missing) > 0 {
		err = c.kind.unconfined(strings.Join(missing, "; "))
	}
	if err != nil && c.kind.Strict {
		_ = c.Stop()
		return err
	}
	setFault(c.kind, err)
	return nil
}

// spawn starts the process, and waits for its end in the background.
func (c *Child) spawn(childEnd *os.File, o Options, namespaces uintptr) error {
	// /proc/self/exe is the running binary, even if an upgrade has replaced its file.
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: append([]string{"warden", c.kind.Verb}, o.Args...), Dir: "/",
		Env: append([]string{"GOMAXPROCS=2"}, o.Env...), Stdin: childEnd, ExtraFiles: o.Files,
		SysProcAttr: &syscall.SysProcAttr{Setsid: true, Cloneflags: namespaces}}
	c.kill = func() { _ = cmd.Process.Kill() }
	output := &lastWords{flooded: c.kill}
	cmd.Stderr = output
	start := sync.OnceValue(cmd.Start)
	if c.kind.Outlives {
		// The child inherits the network namespace of the caller's thread.
		_ = start()
	}
	started := make(chan error)
	go func() { // ends with the child
		// The kernel kills the child when the thread that started it exits. The lock keeps other
		// goroutines from ending this thread.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := start()
		if err == nil {
			c.Pid = cmd.Process.Pid
		}
		if started <- err; err != nil {
			return
		}
		if err := cmd.Wait(); err != nil {
			c.end = fmt.Errorf("%w, output %q", err, bytes.TrimSpace(output.text))
		}
		close(c.exited)
	}()
	return <-started
}

// outputMax is how many bytes a child may write to its standard error before it is killed.
const outputMax = 64 << 10

// lastWords is a child's standard error. It keeps the first textMax bytes.
type lastWords struct {
	text    []byte
	total   int
	flooded func()
}

func (w *lastWords) Write(p []byte) (int, error) {
	w.text = append(w.text, p[:min(len(p), textMax-len(w.text))]...)
	if w.total += len(p); w.total > outputMax {
		w.flooded()
	}
	return len(p), nil
}
