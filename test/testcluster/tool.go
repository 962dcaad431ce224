package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Tool runs commands of wardenctl. Any goroutine may use it.
//
// Starting wardenctl takes several times as long as running one command, so Tool reuses processes
// of the test build for later commands (cmd/wardenctl/wardentest.go). Each command still parses its
// own arguments and opens its own connection. Every other build gets a new process for each
// command.
type Tool struct {
	env       []string
	testBuild string

	mu      sync.Mutex // guards what follows
	idle    []*runner
	isEnded bool
}

// NewTool returns a Tool whose processes have these extra environment variables. The processes end
// with the test. They never use the contexts or checkpoints of whoever runs the test.
func NewTool(t testing.TB, env ...string) *Tool {
	t.Helper()
	own := append(os.Environ(), "WARDEN_CONFIG="+os.DevNull, "WARDEN_CONTEXT=")
	tool := &Tool{env: append(own, env...), testBuild: Bin(t)}
	t.Cleanup(tool.End)
	return tool
}

// command and result are the messages of cmd/wardenctl/wardentest.go.
type (
	command struct {
		Args  []string
		Stdin string
	}
	result struct {
		Stdout, Stderr string
		Code           int
	}
)

// Run runs the wardenctl in the folder bin, or the test build if bin is empty. If ctx ends before
// the command does, Run ends the process and returns the exit code -1.
func (t *Tool) Run(ctx context.Context, bin, stdin string, args ...string) (stdout, stderr string, code int) {
	var r result
	var err error
	if bin = cmp.Or(bin, t.testBuild); bin == t.testBuild && bin != os.Getenv(releaseVar) {
		r, err = t.runInKept(ctx, command{args, stdin})
	} else {
		r, err = t.runInNew(ctx, bin, command{args, stdin})
	}
	if err != nil {
		return r.Stdout, fmt.Sprintf("%s(%v)\n", r.Stderr, errors.Join(err, ctx.Err())), -1
	}
	if r.Code != 0 {
		r.Stderr += fmt.Sprintf("(exit status %d)\n", r.Code)
	}
	return r.Stdout, r.Stderr, r.Code
}

func (t *Tool) runInNew(ctx context.Context, bin string, c command) (result, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(bin, "wardenctl"), c.Args...)
	var stdout, stderr bytes.Buffer
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = t.env, strings.NewReader(c.Stdin), &stdout, &stderr
	err := cmd.Run()
	code := cmd.ProcessState.ExitCode()
	if code >= 0 {
		err = nil
	}
	return result{stdout.String(), stderr.String(), code}, err
}

func (t *Tool) runInKept(ctx context.Context, c command) (res result, err error) {
	if ctx.Err() != nil {
		return res, errors.New("the command was not started")
	}
	r, err := t.take()
	if err != nil {
		return res, err
	}
	stop := context.AfterFunc(ctx, func() {
		_ = r.cmd.Process.Signal(syscall.SIGTERM)
		time.AfterFunc(5*time.Second, func() { _ = r.cmd.Process.Kill() })
	})
	if err = r.in.Encode(c); err == nil {
		err = r.out.Decode(&res)
	}
	if !stop() || err != nil {
		err = r.end()
		res.Stderr += r.stderr.String() // for example, the stack of a panic
		return res, err
	}
	t.keep(r)
	return res, nil
}

// runner is a process of wardenctl that runs one command after the other.
type runner struct {
	cmd    *exec.Cmd
	in     *gob.Encoder
	out    *gob.Decoder
	stderr bytes.Buffer
}

// take returns an idle runner, or starts one.
func (t *Tool) take() (*runner, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.idle); n > 0 {
		r := t.idle[n-1]
		t.idle = t.idle[:n-1]
		return r, nil
	}
	r := &runner{}
	r.cmd = &exec.Cmd{Path: filepath.Join(t.testBuild, "wardenctl"), Args: []string{"wardenctl-for-many-commands"}, Env: t.env, Stderr: &r.stderr}
	in, inErr := r.cmd.StdinPipe()
	out, outErr := r.cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, r.cmd.Start()); err != nil {
		return nil, err
	}
	r.in, r.out = gob.NewEncoder(in), gob.NewDecoder(out)
	return r, nil
}

// keep stores a runner for the next command, or ends the runner if the Tool has ended.
func (t *Tool) keep(r *runner) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isEnded {
		_ = r.end()
	} else {
		t.idle = append(t.idle, r)
	}
}

// end kills the process, and returns an error that says how the process ended.
func (r *runner) end() error {
	_ = r.cmd.Process.Kill()
	_ = r.cmd.Wait()
	return errors.New(r.cmd.ProcessState.String())
}

// End ends the processes that the Tool has kept. Later commands still run, but no process is kept
// for them.
func (t *Tool) End() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.idle {
		_ = r.end()
	}
	t.idle, t.isEnded = nil, true
}
