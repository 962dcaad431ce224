package process

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/executor/internal/foster"
	"warden/executor/internal/runner"
	"warden/taskspec"
)

// check starts the health check command in the same way as run starts the program. Init keeps the
// privileges that this needs; see retire.
func (j initJob) check(output *os.File) (pid int, err error) {
	null, err := os.Open("/dev/null")
	if err != nil {
		return 0, err
	}
	defer null.Close()
	path, err := runner.Find(j.Check[0], "", j.Env)
	if err == nil {
		pid, err = syscall.ForkExec(path, j.Check, &syscall.ProcAttr{Env: j.environment(), Files: []uintptr{null.Fd(), output.Fd(), output.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true}})
	}
	if err != nil {
		return 0, fmt.Errorf("%.200q: %w", j.Check[0], err)
	}
	for _, u := range j.Container.Ulimits {
		limit(pid, u)
	}
	return pid, nil
}

// startFoster starts a foster parent with the socket as its output. The parent reads the check from
// its input, because a check that searches the list of processes must not find its own words there.
func (j initJob) startFoster(socket *os.File) (pid int, err error) {
	theirs, ours, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer theirs.Close()
	var part initJob
	part.Check, part.Env, part.Container.Ulimits = j.Check, j.environment(), j.Container.Ulimits
	go func() { // ends when the parent has read the frame or has exited
		defer ours.Close()
		_ = writeFrame(ours, part)
	}()
	return syscall.ForkExec("/proc/self/exe", []string{"warden", fosterVerb}, &syscall.ProcAttr{Env: []string{"GOMAXPROCS=1"},
		Files: []uintptr{theirs.Fd(), socket.Fd(), socket.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true}})
}

// runFoster is the main function of a foster parent.
func runFoster() int {
	var j initJob
	if undumpable() == nil && readFrame(os.Stdin, &j) == nil {
		_ = foster.Serve(os.Stdout, j.check)
	}
	return 1
}

// limit sets the ulimit u on the process pid, capped at the hard limit that the process inherited
// from init. Errors are ignored because the process may already have exited.
func limit(pid int, u taskspec.Ulimit) {
	n, want := taskspec.UlimitNumber(u.Name), rlimit(u)
	var has unix.Rlimit
	if unix.Prlimit(pid, n, nil, &has) == nil {
		_ = unix.Prlimit(pid, n, &unix.Rlimit{Cur: min(want.Cur, has.Max), Max: min(want.Max, has.Max)}, nil)
	}
}
