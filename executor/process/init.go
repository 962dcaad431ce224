package process

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/health"
	"warden/executor/internal/drain"
	"warden/executor/internal/runner"
	"warden/internal/privilege"
)

// File descriptors that init inherits, in addition to 0, 1 and 2.
const (
	initJobFD    = 3 // carries the initJob; reaches EOF when the supervisor exits
	initReportFD = 4 // carries reports to the supervisor
	// initMountFD is the detached mount with the secrets, if there is one. For a task that runs an
	// image, it is the socket that delivers the imageMounts.
	initMountFD  = 5
	initConfigFD = 6 // the detached mount with the configs, if any
	initChecksFD = 7 // the socket for health checks, if any
	initExecFD   = 8 // the socket for commands
)

// runInit is the main function of a task's init. It builds the root, drops its privileges, starts
// the program, forwards signals, reaps children, and runs health checks and commands. It exits when
// the program exits, and the kernel then kills every other process in the PID namespace.
func runInit() int {
	runner.StaySmall()
	reports := os.NewFile(initReportFD, "report")
	refuse := func(err error) int {
		_ = writeFrame(reports, reportOf(err))
		return 1
	}
	err := undumpable() // core dumps are already off, inherited from the supervisor
	if err == nil {
		err = dieWithParent()
	}
	if err != nil {
		return refuse(warden.Recode(warden.CodeInternal, "protecting the memory of the task's init", err))
	}
	_ = unix.SetNonblock(initJobFD, true) // a blocking read would occupy a thread
	lifeline := os.NewFile(initJobFD, "job")
	var j initJob
	if err := readFrame(lifeline, &j); err != nil {
		return 1 // the supervisor died
	}
	noted := make(chan struct{}) // closed when the supervisor has marked new volumes as filled
	go func() {                  // ends with the process
		if err := readFrame(lifeline, &struct{}{}); err == nil {
			close(noted)
			_, _ = io.Copy(io.Discard, lifeline)
		}
		os.Exit(1)
	}()
	reaper, mark := confine.NewReaper(), health.NewMark()
	signals := make(chan os.Signal, 32)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2)
	runner.DefaultSignals()
	// New volumes must be marked as filled before the program can write to them.
	filled := func() {
		if slices.ContainsFunc(j.Mounted, func(m mounted) bool { return m.Fills || m.Unowned }) {
			_ = writeFrame(reports, report{Filled: true}) // if the supervisor is gone, init exits
			<-noted
		}
	}
	// The task can run without a cgroup namespace. New reports a host that allows none.
	j.HasCgroupNS = newCgroupNamespace() == nil
	if j.ProbeOnly {
		return refuse(j.enter())
	}
	run := j.run
	if j.IsFirst {
		run = j.runFirst
	}
	pid, drained, err := run(filled)
	if err != nil {
		return refuse(err)
	}
	stop := stopSignal(j.Container)
	go func() { // ends with the process
		for s := range signals {
			n, ok := s.(syscall.Signal)
			if n == unix.SIGTERM && stop != 0 {
				n = stop
			}
			if ok {
				_ = unix.Kill(pid, n)
			}
		}
	}()
	if err := writeFrame(reports, report{Running: true}); err != nil {
		return 1
	}
	// These goroutines end with the process.
	go (&runner.Server{Env: j.environment(), Reaper: reaper, Mark: mark, Fork: j.fork}).Serve(os.NewFile(initExecFD, "commands"))
	if len(j.Check) > 0 {
		checks := &health.Runner{Start: j.check, Reaper: reaper, Mark: mark}
		if j.IsFirst {
			checks.StartParent = j.startFoster
		}
		go checks.Serve(os.NewFile(initChecksFD, "checks"))
	}
	return reap(reaper, pid, reports, drained)
}

// enter builds the task's root, changes into it and drops privileges.
func (j initJob) enter() error {
	if err := unix.Sethostname([]byte(j.Hostname)); err != nil {
		return warden.Recode(warden.CodeInternal, "setting the task's hostname", err)
	}
	_ = unix.Umask(0)
	enter := j.enterHost
	if j.FromImage {
		enter = j.enterImage
	}
	if err := enter(); err != nil {
		return err
	}
	_ = unix.Umask(0o022)
	if err := j.forgetMounts(); err != nil {
		return warden.Recode(warden.CodeInternal, "closing the node's directories", err)
	}
	if dir := j.Container.Workdir; dir != "" {
		if err := os.Chdir(dir); err != nil {
			return warden.Errorf(warden.CodeInvalid, "entering the working directory", "%w", err)
		}
	}
	if err := j.giveUp(); err != nil {
		return warden.Recode(warden.CodeInternal, "dropping the privileges of the task's init", err)
	}
	return nil
}

// giveUp drops the privileges that the program must not have. If init has to become another user,
// it keeps a few more until retire is called.
func (j initJob) giveUp() error {
	steps := []func() error{func() error { return privilege.Bound(0, privilege.ThisThread) },
		lockSecurebits, j.changeID, func() error { return privilege.Set(0) }}
	if keep := j.Container.CapabilityMask(); j.privileged() {
		steps = []func() error{func() error { return privilege.Bound(keep, privilege.ThisThread) },
			j.keepSetuid, func() error { return privilege.Set(keep | inits) }}
	}
	for _, step := range append(steps, undumpable, j.noCore, dieWithParent, confine.Apply, closeOnExec) {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// privileged reports whether init keeps more privileges than the program until retire is called.
func (j initJob) privileged() bool {
	return j.Container.CapabilityMask() != 0 || !j.Container.IsStrict()
}

// retire makes init the program's user, with the program's capabilities, so that all its children
// have the same rights. In a task that runs an image, process 1 also becomes dumpable, because
// images write their logs to /proc/1/fd/1 from their first instruction on.
func (j initJob) retire() error {
	if !j.privileged() {
		return nil
	}
	// Through sudo, any user's program can become root, and init must still be able to stop it.
	// Init's children lose KILL when they exec.
	killsRoot := j.User.UID != 0 && j.RunsSetuid() && j.IsFirst
	if killsRoot {
		if err := keepCapabilities(); err != nil {
			return err
		}
	}
	if err := errors.Join(j.User.become(), dieWithParent()); err != nil {
		return err
	}
	// Init needs KILL only for a program that can change its user. No other capability may differ,
	// because a process cannot open the files in /proc of a process with more capabilities.
	left := j.Container.CapabilityMask()
	if left&(1<<unix.CAP_SETUID) != 0 {
		left |= 1 << unix.CAP_KILL
	}
	switch {
	case killsRoot:
		left = 1 << unix.CAP_KILL
	case j.User.UID != 0:
		left = 0
	}
	if err := privilege.Set(left); err != nil || !j.FromImage || j.IsFirst {
		return err
	}
	return unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0)
}

// changeID switches to the task's uid and gid. In a user namespace, init already runs as 0 without
// supplementary groups, so a switch is needed only if an image has another user.
func (j initJob) changeID() error {
	u := j.User
	if !j.FromImage {
		u = user{UID: j.ID, GID: j.ID}
	}
	if u.UID == 0 && u.GID == 0 && len(u.Groups) == 0 {
		return nil
	}
	return u.become()
}

// noCore disables core dumps, unless the task sets the core ulimit itself.
func (j initJob) noCore() error {
	for _, u := range j.Container.Ulimits {
		if u.Name == "core" {
			return nil
		}
	}
	return noCore()
}

func closeOnExec() error { return unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) }

// run builds the root, calls filled, and starts the program. The returned function drained copies
// the remaining output of the program's terminal, if it has one. Errors: CodeInvalid if the program
// can never run.
func (j *initJob) run(filled func()) (pid int, drained func(), err error) {
	if err := j.enter(); err != nil {
		return 0, nil, err
	}
	filled()
	if err := j.retire(); err != nil {
		return 0, nil, warden.Recode(warden.CodeInternal, "dropping the privileges of the task's init", err)
	}
	// Each change of privileges interrupts every thread, so the spare ones start afterwards.
	runner.ReserveThreads(j.PidsLimit())
	if j.secretEnv, err = runner.ReadVariables(j.Variables); err != nil {
		return 0, nil, err
	}
	attr := &syscall.ProcAttr{Env: j.environment(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true}}
	terminal, drained, err := j.terminal()
	if err != nil {
		return 0, nil, err
	}
	if terminal != nil {
		defer terminal.Close()
		fd := terminal.Fd()
		attr.Files, attr.Sys.Setctty = []uintptr{fd, fd, fd}, true
	} else if !j.hasPipe() {
		null, err := os.Open("/dev/null")
		if err != nil {
			return 0, nil, warden.Recode(warden.CodeInternal, "starting the command", err)
		}
		defer null.Close()
		attr.Files[0] = null.Fd()
	}
	path, err := runner.Find(j.Command[0], "", j.Env)
	if err == nil {
		err = j.takeLimits()
	}
	if err == nil {
		pid, err = syscall.ForkExec(path, j.Command, attr)
	}
	return pid, drained, j.refused(err)
}

// terminal opens the program's terminal, and copies all that is written to it to the task's output.
// program is nil if the task has no terminal.
func (j initJob) terminal() (program *os.File, drained func(), err error) {
	if !j.Container.TTY {
		return nil, func() {}, nil
	}
	t, err := runner.OpenTerminal()
	if err == nil {
		runner.Resize(t.Ours, j.TerminalSize)
		err = shareTerminal(t.Ours)
	}
	if err != nil {
		return nil, nil, warden.Recode(warden.CodeInternal, "opening the task's terminal", err)
	}
	return t.Program, drain.Copy(os.Stdout, t.Ours), nil
}

// refused converts an error from starting the program into an error for the user. If the program is
// at fault, the result is an executor.ProgramError.
func (j initJob) refused(err error) error {
	switch explained := j.explainRefusal(err); {
	case warden.CodeOf(explained) != warden.CodeInvalid:
		return explained
	case errors.Is(err, fs.ErrNotExist):
		return &executor.ProgramError{Code: executor.CodeNotFound, Err: explained}
	default:
		return &executor.ProgramError{Code: executor.CodeCannotRun, Err: explained}
	}
}

// explainRefusal gives an error from starting the program a code and a hint.
func (j initJob) explainRefusal(err error) error {
	const op = "starting the command"
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist) && j.FromImage:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%.200q: the image does not have this program or its interpreter", j.Command[0]), "check the command and the image's PATH")
	case errors.Is(err, fs.ErrPermission) && j.FromImage:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%.200q: the task's user may not run this program", j.Command[0]),
			"the file and its directories need the x permission for the image's user, or for others if the image has no user")
	case errors.Is(err, fs.ErrNotExist):
		return j.notOnHost(op)
	case errors.Is(err, fs.ErrPermission):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%.200q: not executable for all users", j.Command[0]),
			"a task runs as its own user: the file and its directories need the x permission for others")
	case errors.Is(err, unix.ENOEXEC):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%.200q: the program or its interpreter is not an executable for linux/%s", j.Command[0], runtime.GOARCH), "a script must begin with #! and the path of its interpreter")
	case errors.Is(err, unix.E2BIG):
		return warden.Errorf(warden.CodeInvalid, op, "the arguments and the environment are too long")
	}
	return warden.Recode(warden.CodeInternal, op, err)
}

// environment returns the task's environment variables, with defaults for PATH, HOME and other
// variables that programs expect.
func (j initJob) environment() []string {
	defaults := []string{"PATH=" + runner.DefaultPath, "HOME=/tmp"}
	if j.FromImage {
		defaults = []string{"PATH=" + runner.DefaultPath, "HOME=" + j.User.Home, "HOSTNAME=" + j.Hostname}
	}
	if j.Container.TTY {
		defaults = append(defaults, "TERM=xterm")
	}
	return runner.Merge(runner.Merge(defaults, j.Env), j.secretEnv)
}

// reap reaps children until the program exits. It then reports the exit status to the supervisor,
// and copies the remaining output. In the other order, a slow client would delay the report.
func reap(reaper *confine.Reaper, program int, reports io.Writer, drained func()) int {
	status, err := reaper.Until(program)
	if err != nil {
		return 1
	}
	e := ended{Code: status.ExitStatus()}
	if status.Signaled() {
		e = ended{Signal: int(status.Signal())}
	}
	_ = writeFrame(reports, report{Exit: &e})
	drained()
	return 0
}
