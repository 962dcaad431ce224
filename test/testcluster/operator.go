package testcluster

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// Operator is the machine of an operator: a folder of contexts, and wardenctl without a socket. It
// is a Commander.
type Operator struct {
	c    *Cluster
	tool *Tool
	Name string
	// Config is the folder of the contexts. Invite leaves one in contexts/NAME.json.
	Config string
}

// Machine returns a machine that has not logged in. env holds extra environment variables.
func (c *Cluster) Machine(name string, env ...string) *Operator {
	c.t.Helper()
	dir, err := os.MkdirTemp(c.Dir, "operator-")
	if err != nil {
		c.t.Fatal(err)
	}
	// If the tests run in a CI job, a login must not find the job's own ID token.
	env = append([]string{"WARDEN_CONFIG=" + dir, "WARDEN_HOST=", "WARDEN_CONTEXT=",
		"WARDEN_ID_TOKEN=", "GITHUB_ACTIONS=", "ACTIONS_ID_TOKEN_REQUEST_URL=", "GITLAB_CI="}, env...)
	return &Operator{c: c, tool: NewTool(c.t, env...), Name: name, Config: dir}
}

// Invite invites an operator at this manager, and runs the printed login on a new machine. flags go
// to `operator invite`, such as "--role", "deployer", "--zone", "prod".
func (h *Host) Invite(name string, flags ...string) *Operator {
	h.c.t.Helper()
	o := h.c.Machine(name)
	o.Ctl(strings.Fields(h.Ctl(append([]string{"operator", "invite", name}, flags...)...))[1:]...)
	return o
}

// Ctl runs wardenctl as the operator and returns what it printed; any error ends the test.
func (o *Operator) Ctl(args ...string) string {
	o.c.t.Helper()
	return o.CtlIn("", args...)
}

// CtlIn is Ctl with standard input.
func (o *Operator) CtlIn(stdin string, args ...string) string {
	o.c.t.Helper()
	out, stderr, code := o.TryIn(stdin, args...)
	if code != 0 {
		o.c.t.Fatalf("%s: wardenctl %s = exit %d\n%s%s", o.Name, strings.Join(args, " "), code, out, stderr)
	}
	return out
}

// Line is Ctl without the white space around the output.
func (o *Operator) Line(args ...string) string {
	o.c.t.Helper()
	return strings.TrimSpace(o.Ctl(args...))
}

// Try runs wardenctl as the operator, and returns its output and exit code.
func (o *Operator) Try(args ...string) (stdout, stderr string, code int) { return o.TryIn("", args...) }

// TryIn is Try with standard input.
func (o *Operator) TryIn(stdin string, args ...string) (stdout, stderr string, code int) {
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	stdout, stderr, code = o.tool.Run(ctx, "", stdin, args...)
	o.c.mu.Lock()
	defer o.c.mu.Unlock()
	o.c.said.WriteString(stdout + stderr)
	return stdout, stderr, code
}

// Running is a command that runs beside the test, such as `events`.
type Running struct {
	cmd   *exec.Cmd
	ended chan struct{}

	mu  sync.Mutex // guards out
	out bytes.Buffer
}

// Start starts wardenctl as the operator. The process ends with the test at the latest.
func (o *Operator) Start(args ...string) *Running {
	o.c.t.Helper()
	r := &Running{cmd: exec.Command(filepath.Join(o.tool.testBuild, "wardenctl"), args...), ended: make(chan struct{})}
	r.cmd.Env, r.cmd.Stdout, r.cmd.Stderr = o.tool.env, r, r
	if err := r.cmd.Start(); err != nil {
		o.c.t.Fatal(err)
	}
	go func() { _ = r.cmd.Wait(); close(r.ended) }()
	o.c.t.Cleanup(func() { _ = r.cmd.Process.Kill(); <-r.ended })
	return r
}

// Write collects the command's output.
func (r *Running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.Write(p)
}

// Output returns what the command has printed so far, on both streams.
func (r *Running) Output() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.String()
}

// Interrupt sends what Ctrl-C sends.
func (r *Running) Interrupt() { _ = r.cmd.Process.Signal(os.Interrupt) }

// Wait returns the command's exit code, or -1 if the command still runs after a minute.
func (r *Running) Wait() int {
	select {
	case <-r.ended:
		return r.cmd.ProcessState.ExitCode()
	case <-time.After(time.Minute):
		return -1
	}
}

// Kill ends the command by SIGKILL.
func (r *Running) Kill() { _ = r.cmd.Process.Kill() }
