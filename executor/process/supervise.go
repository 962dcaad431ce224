package process

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/internal/netshare"
	"warden/executor/internal/runner"
	"warden/internal/cgroups"
	"warden/internal/running/lease"
	"warden/tmpfsmount"
)

// File descriptors that a supervisor inherits, in addition to 0, 1 and 2.
const (
	jobFD      = 3  // carries the job from the daemon
	reportFD   = 4  // carries reports to the daemon
	lockFD     = 5  // the lock file, already locked
	holdFD     = 6  // Unpacked.Hold
	checksFD   = 7  // the socket for health checks, if any
	execFD     = 8  // the socket for commands
	identityFD = 9  // the detached mount with the identity, if any
	nextFD     = 10 // the detached mount for warden.NextDir, if any
	sharesFD   = 11 // the link to the mounter of the network shares, if any
)

// drainTime is how long a supervisor keeps reading output after the task's processes have ended. It
// has to wait only if the program passed its output pipe to a process of another task.
const drainTime = 5 * time.Second

// supervise is the main function of a supervisor. It starts the task's init, waits for the task to
// end, and records the exit status. It wipes its copy of the secrets once they are mounted.
func supervise() int {
	runner.StaySmall()
	signal.Ignore(unix.SIGHUP, unix.SIGINT, unix.SIGPIPE)
	orders := make(chan os.Signal, 8)
	signal.Notify(orders, unix.SIGTERM, scopeSignal)
	_ = unix.Umask(0o077)
	daemon := os.NewFile(reportFD, "report")
	for _, fd := range []int{jobFD, reportFD, lockFD, holdFD, checksFD, execFD, identityFD, nextFD, sharesFD} {
		unix.CloseOnExec(fd)
	}
	if err := hide(); err != nil {
		_ = writeFrame(daemon, reportOf(warden.Recode(warden.CodeInternal, "protecting the supervisor's memory", err)))
		return 1
	}
	jobs := os.NewFile(jobFD, "job")
	j, files, wipe, err := receive(jobs)
	if j.Dir == "" { // the daemon died
		wipe()
		return 1
	}
	s := &supervisor{job: j, daemon: daemon, answers: jobs}
	if err == nil {
		err = os.Chdir(j.Dir)
	}
	if err == nil && j.HasLease {
		s.lease, err = lease.Enforce(j.Dir)
	}
	own := record{TaskID: j.TaskID, Service: j.Service, PID: os.Getpid(), IDBase: j.IDBase,
		Start: time.Now().UTC(), Probe: j.ProbeOnly, Netns: j.ownNetns(), Cgroup: &j.Cgroup,
		StopGrace: j.StopGrace, Exposed: j.Exposed, Interruptible: true, Jails: true}
	if err == nil {
		err = writeJSON(j.Dir, recordFile, own)
	}
	if err == nil {
		err = s.openConsole()
	}
	if err == nil {
		err = s.start(files)
	}
	if err == nil {
		err = s.takeTerminal()
	}
	wipe()
	exit := executor.Exit{At: time.Now().UTC()}
	switch {
	case err != nil:
		s.kill()
		exit.Error = err.Error()
		_ = writeFrame(daemon, reportOf(err))
	default:
		s.job.Dir, s.program, s.oomCount = here, s.findProgram(), j.Cgroup.openOOMCount()
		running := reportOf(nil)
		if err := s.jail(); err != nil {
			running.Unjailed, own.Unjailed = err.Error(), err.Error()
			_ = writeJSON(here, recordFile, own) // A full disk must not end the task.
		}
		// The write fails if the daemon has died. The next daemon then finds the task through its
		// record.
		_ = writeFrame(daemon, running)
		daemon.Close()
		jobs.Close()
		exit = s.attend(orders)
		defer s.console.Close()
	}
	s.lease.Disarm()
	s.layer.end(&exit)
	if err := writeJSON(s.job.Dir, exitFile, exit); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// supervisor holds the state of a supervisor process while its task runs.
type supervisor struct {
	job       job
	daemon    *os.File // carries reports to the daemon
	answers   *os.File // carries the daemon's answers
	init      *exec.Cmd
	lifeline  *os.File // init exits when this pipe is closed
	reports   *bufio.Reader
	logs      sync.WaitGroup
	outputs   []*os.File
	console   *runner.Console
	terminals *os.File // delivers the program's terminal; nil if there is none
	layer     *layer
	lease     *lease.Watch
	program   *os.File // see findProgram
	oomCount  *os.File // see openOOMCount
}

// start sets up the task and returns when its program is running. An error is sent to the daemon,
// where Executor.Start returns it.
func (s *supervisor) start(files []tmpfsmount.File) error {
	ij := initJob{Hostname: cmp.Or(s.job.Container.Hostname, hostname(s.job.TaskID)), Program: s.job.Program, ID: int(s.job.IDBase), ProbeOnly: s.job.ProbeOnly,
		FromImage: s.job.FromImage, Writable: s.job.Writable, Check: s.job.Check, Limited: s.job.Cgroup.controllers(), Variables: s.job.Variables}
	ij.IsFirst = s.job.IsFirst
	if s.job.UserNS {
		ij.ID = 0
	}
	if err := s.makeNetns(); err != nil {
		return err
	}
	var secrets, configs *os.File
	if !s.job.FromImage {
		secretsPlan, configsPlan, err := s.job.plan(files, user{})
		if err != nil {
			return err
		}
		if secrets, ij.SecretsDir, err = s.mount(secretsPlan, mountDir); err != nil {
			return err
		}
		defer secrets.Close() // closing a nil file is harmless
		if configs, ij.ConfigsDir, err = s.mount(configsPlan, configDir); err != nil {
			return err
		}
		defer configs.Close()
		ij.SecretsFD, ij.ConfigsFD = secrets != nil, configs != nil
	}
	log, err := newLogWriter(here)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "opening the task's log", err)
	}
	log.limits = s.job.Logs
	if err := s.job.Cgroup.create(cgroups.Limits{NanoCPUs: s.job.LimitNanoCPUs, MemoryBytes: s.job.LimitMemoryBytes, Pids: s.job.PidsLimit()}); err != nil {
		return err
	}
	if err := s.job.Cgroup.show(s.job.Container); err != nil {
		return err
	}
	var channel *os.File // sends the imageMounts to init
	passed := secrets
	if s.job.FromImage {
		if channel, passed, err = socketPair(); err != nil {
			return warden.Recode(warden.CodeInternal, "starting the task's init", err)
		}
		defer channel.Close()
		defer passed.Close()
	}
	var shares *os.File
	if s.job.HasShares {
		shares = os.NewFile(sharesFD, "shares")
		defer shares.Close()
	}
	sources, trees, asked, err := s.mountAll(initExecFD+1, shares)
	if err != nil {
		return err
	}
	defer sources.Close()
	ij.Mounted = asked
	var checks *os.File
	if len(s.job.Check) > 0 {
		checks = os.NewFile(checksFD, "checks")
	}
	commands := os.NewFile(execFD, "commands")
	inherited := append([]*os.File{passed, configs, checks, commands}, trees...)
	var identity *os.File
	if s.job.IdentityOwner != nil {
		identity = os.NewFile(identityFD, "identity")
		defer identity.Close()
		ij.IdentityFD = initMountFD + len(inherited)
		inherited = append(inherited, identity)
	}
	if s.job.Makes {
		next := os.NewFile(nextFD, "next")
		defer next.Close()
		ij.NextFD = initMountFD + len(inherited)
		inherited = append(inherited, next)
	}
	if s.job.OwnProfile {
		if err := leaveHostProfiles(); err != nil {
			return warden.Recode(warden.CodeInternal, "choosing the task's AppArmor profile", err)
		}
	}
	toInit, err := s.spawn(log, inherited...)
	closeAll(trees)
	commands.Close()
	checks.Close() // closing a nil file is harmless
	if err != nil {
		return warden.Recode(warden.CodeInternal, "starting the task's init", err)
	}
	if err := cmp.Or(netshare.Follow(shares, s.init.Process.Pid, s.job.Dir), s.joinNetns()); err != nil {
		return err
	}
	// Raise init's oom_score_adj until the program has inherited it. The OOM killer then prefers
	// the program's processes to init, whose death would end the whole task.
	adjust := fmt.Sprintf("/proc/%d/oom_score_adj", s.init.Process.Pid)
	_ = cgroups.Set(adjust, "500")
	defer cgroups.Set(adjust, "0")
	var m imageMounts
	if s.job.FromImage {
		if m, err = s.furnish(&ij, files); err != nil {
			return err
		}
		defer m.close()
	}
	if err := s.job.sealIdentity(identity, ij.User); err != nil {
		return err
	}
	for _, c := range s.job.Configs {
		ij.Configs = append(ij.Configs, c.Target)
	}
	ij.SecretsApart, ij.TerminalSize = s.job.SecretsApart, s.console.Size()
	restore, err := s.setLimits()
	if err != nil {
		return err
	}
	defer restore()
	if err := s.awaitConnection(); err != nil {
		return err
	}
	if err := writeFrame(toInit, ij); err != nil {
		return warden.Recode(warden.CodeInternal, "sending the job to the task's init", err)
	}
	if channel != nil {
		if err := m.send(channel); err != nil {
			return warden.Recode(warden.CodeInternal, "sending the job to the task's init", err)
		}
	}
	for {
		var r report
		if err := readFrame(s.reports, &r); err != nil {
			return warden.Errorf(warden.CodeInternal, "starting the task", "the task's init ended early%s", s.lastWords())
		}
		if !r.Filled {
			return r.err()
		}
		if err := errors.Join(sources.Filled(), writeFrame(toInit, struct{}{})); err != nil {
			return warden.Recode(warden.CodeInternal, "filling a volume", err)
		}
	}
}

// spawn starts init in new namespaces and starts copying the task's output to the clients and the
// log. Init does nothing until it receives its job through toInit.
func (s *supervisor) spawn(log *logWriter, passed ...*os.File) (toInit *os.File, err error) {
	var theirs []*os.File
	defer func() { closeAll(theirs) }()
	pipe := func() (r, w *os.File) {
		if err == nil {
			r, w, err = os.Pipe()
		}
		return r, w
	}
	jobR, jobW := pipe()
	reportR, reportW := pipe()
	outR, outW := pipe()
	errR, errW := pipe()
	if err != nil {
		return nil, err
	}
	input, err := s.openInput()
	theirs = []*os.File{jobR, reportW, outW, errW, input}
	if err := errors.Join(err, s.giveToTask(outW), s.giveToTask(errW)); err != nil {
		return nil, err
	}
	var stdin io.Reader // a nil interface gives init /dev/null
	if input != nil {
		stdin = input
	}
	// For a nil file, init gets a closed descriptor.
	extra := append([]*os.File{jobR, reportW}, passed...)
	cmd, err := s.job.Cgroup.start(func() *exec.Cmd {
		attr := &syscall.SysProcAttr{
			Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS | s.job.netnsFlag(),
			Setsid:     true, Pdeathsig: unix.SIGKILL, Credential: &syscall.Credential{},
		}
		if s.job.UserNS {
			ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: int(s.job.IDBase), Size: confine.IDsPerTask}}
			attr.Cloneflags |= unix.CLONE_NEWUSER
			attr.UidMappings, attr.GidMappings = ids, ids
			attr.GidMappingsEnableSetgroups = true // lets init drop the daemon's groups
		}
		return &exec.Cmd{Path: "/proc/self/exe", Args: []string{"warden", initVerb}, Stdin: stdin, Stdout: outW, Stderr: errW, Dir: "/", Env: []string{"GOMAXPROCS=1"},
			ExtraFiles: extra, SysProcAttr: attr}
	})
	if cmd == nil {
		return nil, explainClone(err)
	}
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, err
	}
	s.init, s.lifeline, s.reports, s.outputs = cmd, jobW, bufio.NewReader(reportR), []*os.File{outR, errR}
	// Each goroutine ends when the last writer closes its pipe, or when s.drain times out.
	s.logs.Go(func() { log.copy(io.TeeReader(outR, s.console.Stdout()), 'o') })
	s.logs.Go(func() { log.copy(io.TeeReader(errR, s.console.Stderr()), 'e') })
	return jobW, nil
}

// giveToTask makes the task the owner of a pipe. Otherwise the task could use the pipe, but could
// not open it as /dev/stdin, /dev/stdout or /dev/stderr.
func (s *supervisor) giveToTask(pipe *os.File) error {
	if err := pipe.Chown(int(s.job.IDBase), int(s.job.IDBase)); err != nil || !s.job.FromImage {
		return err
	}
	return pipe.Chmod(0o666) // the program of an image may switch to another user
}

// attend waits for the task to end, and handles stop requests in the meantime.
func (s *supervisor) attend(orders <-chan os.Signal) executor.Exit {
	end := make(chan report, 1)
	go func() { // ends when init has exited
		var r report
		_ = readFrame(s.reports, &r)
		s.console.End()
		// After its report, init copies the rest of the terminal's output. The task's other
		// processes live that long and can slow the copy down, so a stop must still kill them.
		awaitExit(s.init.Process.Pid)
		end <- r
	}()
	var kill <-chan time.Time
	var killAt time.Time
	asked, interrupted := false, false
	leaseEnd, leaseEnded := s.lease.Ended(), false
	// The daemon writes stopFile before it sends a signal. Any other signal comes from the host.
	readOrder := func() stopOrder {
		o := stopOrder{Grace: cmp.Or(s.job.StopGrace, warden.StopGraceDefault)}
		if readJSON(s.job.Dir, stopFile, &o) != nil {
			interrupted = true
		}
		return o
	}
	for {
		select {
		case <-orders:
			o := readOrder()
			if o.Grace > 0 && !asked {
				s.askToStop()
				asked = true
			}
			if at := time.Now().Add(o.Grace); kill == nil || at.Before(killAt) {
				kill, killAt = time.After(o.Grace), at
			}
		case <-kill:
			_ = s.init.Process.Kill() // kills every process in the PID namespace
		case <-leaseEnd:
			// The replacement may start soon, so the task gets no grace period.
			if s.init.Process.Kill() == nil {
				s.lease.Disarm()
			}
			leaseEnd, leaseEnded = nil, true
		case r := <-end:
			s.lease.Disarm()
			s.drain()
			if len(orders) > 0 { // a host may signal the program and the supervisor at once
				readOrder()
			}
			exit := s.exit(r)
			if interrupted {
				exit.Error, exit.Interrupted = executor.HostStopped, true
			}
			if leaseEnded && r.Exit == nil {
				exit.Error, exit.Interrupted = executor.LeaseEnded, true
			}
			return exit
		}
	}
}

// awaitExit waits until a child has exited. It does not reap the child, so the PID stays reserved.
func awaitExit(pid int) {
	for {
		var info unix.Siginfo
		if err := unix.Waitid(unix.P_PID, pid, &info, unix.WEXITED|unix.WNOWAIT, nil); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// exit converts init's report into an Exit. If init reported no exit status, it was killed from
// outside.
func (s *supervisor) exit(r report) executor.Exit {
	e := executor.Exit{At: time.Now().UTC(), OutOfMemory: outOfMemory(s.oomCount)}
	switch {
	case r.Exit == nil:
		e.Code, e.Signal = 128+int(unix.SIGKILL), unix.SignalName(unix.SIGKILL)
	case r.Exit.Signal != 0:
		e.Code, e.Signal = 128+r.Exit.Signal, unix.SignalName(syscall.Signal(r.Exit.Signal))
	default:
		e.Code = r.Exit.Code
	}
	return e
}

// drain waits for init to exit, which ends all processes of the task, and then for the remaining
// output.
func (s *supervisor) drain() {
	s.console.End()
	_ = s.init.Wait()
	s.lifeline.Close()
	timer := time.AfterFunc(drainTime, func() { closeAll(s.outputs) })
	s.logs.Wait()
	timer.Stop()
}

// kill kills init, if a failed start has left it running.
func (s *supervisor) kill() {
	if s.init != nil {
		_ = s.init.Process.Kill()
		s.drain()
	}
}

// lastWords returns the first line that a failed init wrote to the log, formatted as a suffix for
// an error message. The program has not run, so all output in the log is init's.
func (s *supervisor) lastWords() string {
	s.kill()
	s.init = nil
	b, _ := os.ReadFile(filepath.Join(s.job.Dir, logFile))
	for line := range strings.Lines(string(b)) {
		if l, ok := parseRecord([]byte(strings.TrimSuffix(line, "\n"))); ok && len(l.Data) > 0 {
			return fmt.Sprintf(": %.200q", l.Data)
		}
	}
	return ""
}

// mount creates a mount with the plan's files for the task's init. It returns a detached mount, or
// the path of a regular mount if the kernel does not support detached ones. For an empty plan it
// returns neither.
func (s *supervisor) mount(plan tmpfsmount.Plan, name string) (detached *os.File, dir string, err error) {
	switch {
	case plan.Empty():
	case s.job.SecretMounts == tmpfsmount.Detached:
		detached, err = tmpfsmount.Build(plan)
	default:
		dir, err = fillPrivately(plan, filepath.Join(s.job.Dir, name))
	}
	return detached, dir, err
}

// fillPrivately mounts the plan's files on dir in a mount namespace that only this process and the
// task's init are in.
func fillPrivately(plan tmpfsmount.Plan, dir string) (string, error) {
	const op = "leaving the host's mount namespace"
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return "", warden.Recode(warden.CodeInternal, op, err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return "", warden.Recode(warden.CodeInternal, op, err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return "", warden.Recode(warden.CodeInternal, op, err)
	}
	return dir, tmpfsmount.Fill(plan, dir)
}

// hostname returns a task's default hostname. As in Docker, that is the first 12 characters of the
// ID.
func hostname(taskID string) string { return taskID[:min(len(taskID), 12)] }
