// Package process runs tasks as processes in their own namespaces, without a container engine.
//
// Each task consists of a supervisor, an init and the program. The first two are parts of this
// binary (see Self). The supervisor runs in its own session and outlives the daemon. It owns the
// task's input, output and exit status, serves attached clients (attach.go), and records
// how the task ended. Init is process 1 of the task. It builds the root, drops its privileges,
// starts the program as its child, forwards signals and reaps children. It also runs health checks
// and operators' commands. If the program is to be process 1 itself, init stays outside its PID
// namespace (first.go). If the supervisor dies, init and the whole task die with it.
//
// A task has its own mount, PID, IPC, UTS, cgroup and user namespaces. Its user namespace maps to
// 65536 uids of the host that no other task of this daemon has. Without user namespaces, the task
// runs directly as one of those uids, or as a single uid in a container that has too few (package
// taskids). A task has a seccomp filter, and has capabilities only in its user namespace. It runs
// with no_new_privs unless it may run set-uid programs (setuid.go).
//
// A task with the image "host" sees only the parts of the host that enterHost mounts.
//
// A task that runs an image has the image as its root (overlay.go, imageroot.go). With ordinary
// confinement, the image's root user can write to the image and has a few capabilities over the
// image's own users and files. On the host, that user is as unprivileged as every other uid of the
// task.
//
// A task with the image "host" uses the host's network by default. It can reach everything that
// listens on the host's loopback device or on abstract sockets, and it cannot listen on ports below
// net.ipv4.ip_unprivileged_port_start. Other tasks get their own network namespace (netns.go).
//
// Invariants:
//   - Secrets travel through a pipe from the daemon to the supervisor, which writes them to a tmpfs
//     that has no path on the host and then wipes its copy. Package refresh replaces that tmpfs
//     without the supervisor.
//   - A secret becomes an environment variable only if the service asks. Init then reads the
//     mounted file, and passes the value to its children.
//   - The task's directory contains no secret, command or environment variable.
//   - No process of a task has more privileges on the host than the user nobody.
//   - Once the program runs, its supervisor can open no file outside the task's directory
//     (jail.go).
//   - Remove leaves no file, mount, cgroup or process behind.
//
// If systemd manages cgroup v2, each task gets its own scope (scope.go), so that it survives a
// restart of the daemon.
//
// The package needs Linux 5.12, or 5.19 for images. It trusts the kernel, root on this host, and
// the state directory, which only root may open. References: namespaces(7), user_namespaces(7),
// pivot_root(2), seccomp(2), capabilities(7), cgroups(7).
package process

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/health"
	"warden/executor/internal/copier"
	"warden/executor/internal/netshare"
	"warden/executor/internal/nextdir"
	"warden/executor/internal/runner"
	"warden/executor/internal/taskids"
	"warden/executor/mounts"
	"warden/executor/refresh"
	"warden/internal/cgroups"
	"warden/internal/durable"
	"warden/internal/netns"
	"warden/internal/running/hosttasks"
	"warden/internal/running/lease"
	"warden/internal/running/protection"
	"warden/internal/shellword"
	"warden/internal/thread"
	"warden/taskspec"
	"warden/tmpfsmount"
)

// Image is the name of the built-in image, which consists of the host's own files, read-only.
const Image = warden.HostImage

// As the first argument, these words make this binary run as a supervisor, as an init, as a
// forerunner (first.go), or as the start of a command with ulimits (exec.go).
const (
	superviseVerb = hosttasks.Supervisor
	initVerb      = "internal-init"
	firstVerb     = "internal-first"
	fosterVerb    = "internal-foster"
	limitVerb     = "internal-limit"
)

// A supervisor and an init stay on their main thread, because privileges belong to a thread and
// because PR_SET_PDEATHSIG watches the parent's thread rather than its process.
func init() {
	if len(os.Args) > 1 && slices.Contains([]string{superviseVerb, initVerb, firstVerb}, os.Args[1]) {
		runtime.LockOSThread()
	}
}

// Main runs this process as a supervisor or an init and exits if args (os.Args) ask for that.
// Otherwise it returns false. Call it first in main, and in TestMain of tests that start tasks.
func Main(args []string) (handled bool) {
	if len(args) < 2 {
		return false
	}
	switch args[1] {
	case superviseVerb:
		os.Exit(supervise())
	case initVerb:
		os.Exit(runInit())
	case firstVerb:
		os.Exit(runForerunner())
	case fosterVerb:
		os.Exit(runFoster())
	case limitVerb:
		os.Exit(runLimited(args[2:]))
	case copier.Verb:
		os.Exit(copier.Main(args[2:]))
	case checkVerb:
		os.Exit(0)
	}
	return netshare.Main(args)
}

// Executor runs tasks of one state directory. It implements executor.Executor.
type Executor struct {
	dir, self, parent string
	mounts            string
	userNS            bool
	cgroups           map[string]string
	scoped            bool // whether each task gets a systemd scope
	ids               taskids.Pool
	noSlots           error // why each task gets a single uid; nil if it gets a slot
	logger            *slog.Logger
	images            Images // nil if the executor runs no images
	noImages          string // the reason why it runs no images
	layerBytes        int64
	imageTrial        imageTrial
	ownProfile        func() bool // the cached result of tryProfile
	dropped           protection.Record
	node              mounts.Node
	shares            *mounts.Shares

	// trials is held during a trial task and during Adopt, which would otherwise mistake the trial
	// task for a real one.
	trials sync.Mutex
	// starts is read-locked while a task starts and write-locked during Adopt, which would
	// otherwise remove the partly created task.
	starts sync.RWMutex

	mu      sync.Mutex // guards the fields below; never held across a blocking call
	tasks   map[string]*task
	claimed map[uint32]bool // first uid of each task that is being started
}

// Option overrides a setting that New would otherwise detect or default.
type Option func(*Executor)

// WithNode sets the directory of the volumes and the guarded paths of the node; see mounts.Node. By
// default, volumes are kept in the state directory.
func WithNode(node mounts.Node) Option { return func(e *Executor) { e.node = node } }

// WithoutUserNamespaces runs each task as a plain uid of the host, as on a kernel without user
// namespaces.
func WithoutUserNamespaces(e *Executor) { e.userNS = false }

// WithBindMounts delivers secrets through bind mounts, as on a kernel without detached mounts. This
// also disables user namespaces.
func WithBindMounts(e *Executor) { e.mounts = tmpfsmount.Bind }

// WithoutCgroups runs tasks without resource limits, as on a machine without a writable cgroup
// hierarchy.
func WithoutCgroups(e *Executor) { e.cgroups, e.scoped = nil, false }

// New returns an executor that creates stateDir and keeps its tasks there. self is the path of a
// binary that calls Main and that every user may execute, such as the result of Self or
// "/proc/self/exe". New briefly runs a trial task to find out which features this machine supports.
// Call Adopt before Start.
//
// Errors: CodePermissions if the caller is not root; CodeUnsupported if this machine cannot start
// any task; CodeInternal, which wraps ENOSPC or EDQUOT, if the disk has no room for the trial.
func New(stateDir, self string, logger *slog.Logger, options ...Option) (*Executor, error) {
	const op = "opening the process executor"
	if os.Geteuid() != 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodePermissions, op, "the executor needs root to create namespaces and users"), "run the daemon as root")
	}
	dir, err := durable.AbsPrivateDir(op, stateDir)
	if err != nil {
		return nil, err
	}
	cgroups, scoped, cgroupsErr := cgroups.Hierarchies()
	sum := sha256.Sum256([]byte(dir))
	e := &Executor{dir: dir, self: self, parent: "warden-" + hex.EncodeToString(sum[:6]), mounts: tmpfsmount.Probe(), userNS: true,
		cgroups: cgroups, scoped: scoped, logger: logger, layerBytes: LayerBytesMax, tasks: map[string]*task{}, claimed: map[uint32]bool{}}
	e.ids = taskids.Pool{Space: taskids.Own(), Foreign: confine.SubordinateIDs(), Singles: taskids.ProcessSingles}
	e.ownProfile = sync.OnceValue(e.tryProfile)
	for _, option := range options {
		option(e)
	}
	if e.node.Volumes == "" {
		e.node.Volumes = filepath.Join(dir, ".volumes")
	}
	e.shares = &mounts.Shares{Node: e.node, Foreign: e.ids.Foreign, Logger: logger, Running: e.servicesWith}
	if e.mounts == tmpfsmount.Bind {
		// Root of a user namespace may not open the directory that is to be bind-mounted.
		e.userNS = false
		e.dropped.Drop(logger, protection.UserNamespaces, errors.New("the host lacks detached mounts, which Linux has from 5.12 on"))
	}
	e.noSlots = e.ids.CheckSlots()
	if e.noSlots != nil {
		e.userNS = false
		e.dropped.Drop(logger, protection.IDs, e.noSlots)
	}
	DeleteEndedLayers(dir, logger)
	err = e.probe(false, "")
	if err != nil && e.userNS && !durable.IsFull(err) {
		e.userNS = false
		e.dropped.Drop(logger, protection.UserNamespaces, err)
		err = e.probe(false, "")
	}
	if durable.IsFull(err) {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	} else if err != nil {
		return nil, warden.Recode(warden.CodeUnsupported, op, explain(err))
	}
	if err := checkCgroups(e.cgroups); err != nil {
		e.dropped.Drop(logger, protection.Cgroups, errors.Join(err, cgroupsErr))
	}
	if err := thread.Run(newCgroupNamespace); err != nil {
		e.dropped.Drop(logger, protection.CgroupNamespaces, err)
	}
	return e, nil
}

// Name returns "process".
func (e *Executor) Name() string { return "process" }

// SecretMounts returns tmpfsmount.Detached or tmpfsmount.Bind.
func (e *Executor) SecretMounts() string { return e.mounts }

// DroppedProtections returns, by name, why this machine denies tasks a protection. The protections
// of images appear after their trial; see Ability.
func (e *Executor) DroppedProtections() map[string]string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var old, unjailed []string
	for _, t := range e.tasks {
		switch {
		case t.hasEnded():
		case t.oldService != "":
			old = append(old, t.oldService)
		case t.unjailed != "":
			unjailed = append(unjailed, t.unjailed)
		}
	}
	reasons := e.dropped.Reasons()
	if len(unjailed) > 0 {
		reasons[protection.Supervisors] = cmp.Or(reasons[protection.Supervisors], slices.Min(unjailed))
	}
	if slices.Sort(old); len(old) > 0 {
		reasons[protection.NewSupervisors] = "they belong to " + strings.Join(slices.Compact(old), ", ")
	}
	return reasons
}

// Ability describes how the executor runs the given kind of image, including the limits that this
// machine's cgroups enforce. The first call for warden.KindImage runs a trial task, and so does the
// call after a trial that lacked room on the disk. A node whose Docker Engine runs all images never
// makes that call.
func (e *Executor) Ability(kind string) (executor.Ability, bool) {
	a := executor.Ability{Kind: kind, Executor: e.Name(), LimitsCPU: e.cgroups["cpu"] != "", LimitsMemory: e.cgroups["memory"] != ""}
	if kind == warden.KindImage && (e.images != nil || e.noImages != "") {
		if _, err := e.tried(); err != nil {
			a.Trouble = err.Error()
		}
		a.IDMax, a.LacksFiles, a.LacksBridge = confine.IDsPerTask-1, a.Trouble != "", true
		return a, true
	}
	return a, kind == warden.KindHost
}

// probe starts and removes a trial task that has no command. If image is true, the task has an
// image as its root, and blank is the template of its writable layer.
func (e *Executor) probe(image bool, blank string) error {
	e.trials.Lock()
	defer e.trials.Unlock()
	base, err := e.drawIDs(func(uint32) bool { return false }) // A trial holds no secret.
	if err != nil {
		return err
	}
	j := job{TaskID: warden.NewID(), IDBase: base, UserNS: e.userNS, SecretMounts: e.mounts, ProbeOnly: true, Service: "a trial", FromImage: image, Blank: blank}
	j.Container.Confinement = taskspec.ConfinementStrict
	if image {
		j.Container.Confinement, j.Layers = taskspec.ConfinementOrdinary, []string{e.dir}
	}
	t, err := e.launch(context.Background(), j, executor.Spec{})
	if err != nil {
		return err
	}
	return t.Remove(context.Background())
}

// Start starts a task; see executor.Executor. It takes about 10 ms.
//
// Errors:
//   - CodeInvalid if the executor does not run that kind of image, if the ID, the environment or a
//     secret is invalid, or if the command is empty, missing or cannot run.
//   - CodeExists if the task already exists.
//   - CodeUnsupported if a limit cannot be enforced.
//   - CodeUnavailable if the disk has no room for the trial of images.
func (e *Executor) Start(ctx context.Context, spec executor.Spec) (executor.Task, error) {
	return executor.PlacingSecrets(spec, func(spec executor.Spec) (executor.Task, error) { return e.start(ctx, spec) })
}

func (e *Executor) start(ctx context.Context, spec executor.Spec) (executor.Task, error) {
	j, err := e.job(spec)
	if err == nil && j.FromImage {
		var img Unpacked
		if img, err = e.images.Get(ctx, spec); err == nil {
			defer img.Hold.Close() // closing a nil file is harmless
			j.hold, err = img.Hold, j.fromImage(img)
		}
	}
	if err != nil {
		return nil, warden.Wrap("starting task "+spec.TaskID, err)
	}
	var release func()
	if j.IDBase, release, err = e.takeIDs(ctx, j); err != nil {
		return nil, warden.Wrap("starting task "+spec.TaskID, err)
	}
	defer release()
	if j.shares, err = netshare.Mount(ctx, e.self, filepath.Join(e.dir, j.TaskID), spec, j.diskIDs(taskspec.Mount{})); err != nil {
		return nil, warden.Wrap("starting task "+spec.TaskID, err)
	}
	defer j.shares.Close() // closing a nil file is harmless
	j.HasShares = j.shares != nil
	t, err := e.launch(ctx, j, spec)
	if err != nil {
		return nil, warden.Wrap("starting task "+spec.TaskID, err)
	}
	e.logger.Info("started task", "task_id", spec.TaskID, "service", spec.ServiceName, "supervisor_pid", t.pid)
	return t, nil
}

// RemoveVolume deletes a volume; see executor.Volumes.
func (e *Executor) RemoveVolume(ctx context.Context, name string) error {
	return e.node.Remove(ctx, name)
}

// job validates a spec and converts it into a job for a supervisor.
func (e *Executor) job(spec executor.Spec) (job, error) {
	const op = "checking the task"
	if err := spec.Check(); err != nil {
		return job{}, err
	}
	if err := e.checkContainer(spec.Program); err != nil {
		return job{}, err
	}
	if err := cmp.Or(refresh.CheckIdentity(spec.Identity, e.mounts), nextdir.Check(spec, e.mounts)); err != nil {
		return job{}, err
	}
	if len(spec.Mounts) > 0 && e.mounts != tmpfsmount.Detached {
		return job{}, warden.Errorf(warden.CodeUnsupported, op, "mounts need Linux 5.12 or later")
	}
	j := job{Node: e.node, TaskID: spec.TaskID, Service: spec.ServiceName, Program: spec.Program, Check: spec.Health.Command(nil), AwaitClient: spec.Attach != nil, UserNS: e.userNS, SecretMounts: e.mounts, FromImage: warden.KindOf(spec.Image) == warden.KindImage}
	if j.FromImage {
		if e.images == nil && e.noImages == "" {
			return job{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the process executor cannot run image %.200q", spec.Image),
				`use the image "host" and a command, or a node with the docker executor`)
		}
		var err error
		if j.Blank, err = e.tried(); durable.IsFull(err) {
			return job{}, warden.Recode(warden.CodeUnavailable, op, err)
		} else if err != nil {
			return job{}, warden.Errorf(warden.CodeUnsupported, op, "%s", err)
		}
	} else if j.Command = j.CommandLine(nil, nil); len(j.Command) == 0 || j.Command[0] == "" {
		return job{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the task has no command, and the image host has no default"),
			"give a command after the image")
	}
	j.Variables = runner.SecretVariables(spec.Secrets)
	spec, j.SecretsApart = asJob(spec)
	files := make([]tmpfsmount.File, 0, len(spec.Secrets))
	for _, s := range spec.Secrets {
		files = append(files, tmpfsmount.File{Name: s.Target, Mode: s.Mode, Data: s.Data})
	}
	var err error
	if j.Secrets, err = j.headers(spec.Secrets); err != nil {
		return job{}, err
	}
	if j.Configs, err = j.headers(spec.Configs); err != nil {
		return job{}, err
	}
	_, err = tmpfsmount.NewPlan(files)
	return j, err
}

// headers returns the metadata of secrets or configs, which the supervisor receives ahead of their
// values.
func (j job) headers(files []executor.SecretFile) (headers []secretHeader, err error) {
	for _, f := range files {
		headers = append(headers, secretHeader{Target: f.Target, UID: f.UID, GID: f.GID, Mode: f.Mode, Size: f.Data.Len()})
		for _, id := range []uint32{f.UID, f.GID} {
			if _, err := j.hostID(id); err != nil {
				return nil, err
			}
		}
	}
	return headers, nil
}

// claimIDs picks a random slot of uids that belongs to no other task of this executor and to no
// range in /etc/subuid. The uids must be unique because any process with a task's uid can read the
// task's secrets. The claim lasts until unclaimIDs, by which time the task is in e.tasks or has
// failed to start.
func (e *Executor) claimIDs() (uint32, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	used := maps.Clone(e.claimed)
	for _, t := range e.tasks {
		used[t.idBase] = true
	}
	base, err := e.drawIDs(func(base uint32) bool { return used[base] })
	if err != nil {
		return 0, warden.Wrap("all uids for tasks are in use", err)
	}
	e.claimed[base] = true
	return base, nil
}

// drawIDs returns the first uid of a slot, or a single uid if the node has no slots.
func (e *Executor) drawIDs(used func(base uint32) bool) (uint32, error) {
	if e.noSlots != nil {
		return e.ids.Single(used)
	}
	return e.ids.Slot(used)
}

func (e *Executor) unclaimIDs(base uint32) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.claimed, base)
}

// launch makes the task's directory and starts its supervisor.
func (e *Executor) launch(ctx context.Context, j job, spec executor.Spec) (_ *task, err error) {
	e.starts.RLock()
	defer e.starts.RUnlock()
	j.Dir = filepath.Join(e.dir, j.TaskID)
	if err := os.Mkdir(j.Dir, 0o700); errors.Is(err, fs.ErrExist) {
		return nil, warden.Errorf(warden.CodeExists, "creating the task's directory", "the directory already exists")
	} else if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "creating the task's directory", err)
	}
	j.Cgroup, j.OwnProfile = e.cgroupOf(j.TaskID), j.FromImage && e.ownProfile()
	t := &task{e: e, id: j.TaskID, dir: j.Dir, idBase: j.IDBase, netns: j.ownNetns(), cgroup: j.Cgroup, grace: j.StopGrace, exposed: j.Exposed, done: make(chan struct{})}
	t.command, j.IsFirst = j.imageCommand, j.Container.IsFirst(j.Command)
	defer func() {
		if err == nil {
			return
		}
		// A start that fails may have written to a share. The mounter waits for the end of the
		// link.
		j.shares.Close()
		_ = netshare.AwaitWrites(context.WithoutCancel(ctx), j.Dir)
		if wipeErr := t.wipe(); wipeErr != nil {
			e.logger.Warn("failed to delete a task's directory", "task_id", t.id, "error", wipeErr)
		}
	}()
	const op = "starting the task's supervisor"
	lock, err := lockDir(j.Dir)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	defer lock.Close()
	// Without stopFile, the supervisor would take a stop by the daemon for a shutdown of the host.
	if err := errors.Join(reserve(j.Dir, exitFile), reserve(j.Dir, stopFile)); err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	j.HasLease = spec.Lease != nil
	if j.HasLease {
		if err := spec.Lease.Keep(j.Dir); err != nil {
			return nil, warden.Recode(warden.CodeInternal, op, err)
		}
		if lease.Ended(j.Dir) {
			return nil, errLeaseEnded
		}
	}
	stderr, err := os.OpenFile(filepath.Join(j.Dir, panicFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	defer stderr.Close()
	var checks *os.File // if nil, the supervisor gets a closed descriptor
	if len(j.Check) > 0 {
		if checks, err = health.Prepare(j.Dir, j.Health); err != nil {
			return nil, err
		}
		defer checks.Close()
	}
	if err := refresh.KeepShell(j.Dir, j.shell); err != nil {
		return nil, err
	}
	commands, err := runner.Listen(j.Dir)
	if err != nil {
		return nil, err
	}
	defer commands.Close()
	var identity tmpfsmount.Folder
	if id := spec.Identity; id != nil {
		if identity, err = refresh.NewIdentity(j.Dir, id); err != nil {
			return nil, err
		}
		defer identity.Mount.Close()
		j.IdentityOwner = &identityOwner{id.UID, id.GID}
	}
	var next *os.File
	if j.Makes = spec.Makes; j.Makes {
		if next, err = nextdir.Open(&t.Holder, j.Dir); err != nil {
			return nil, err
		}
	}
	jobR, jobW, err := os.Pipe()
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	reportR, reportW, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(warden.Recode(warden.CodeInternal, op, err), jobR.Close(), jobW.Close())
	}
	defer reportR.Close()
	hold := j.hold // the supervisor keeps this file open while the task runs
	if hold == nil {
		hold = lock
	}
	cmd := &exec.Cmd{Path: e.self, Args: []string{"warden", superviseVerb, j.TaskID}, Dir: "/", Env: []string{"GOMAXPROCS=1"}, Stderr: stderr,
		ExtraFiles:  []*os.File{jobR, reportW, lock, hold, checks, commands, identity.Mount, next, j.shares},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	err = cmd.Start()
	jobR.Close()
	reportW.Close()
	if err != nil {
		return nil, errors.Join(warden.Recode(warden.CodeInternal, op, err), jobW.Close())
	}
	t.pid, t.process = cmd.Process.Pid, cmd.Process
	go func() { // ends with the supervisor
		_ = cmd.Wait() // the task's exit status is in exitFile
		t.end()
	}()
	if e.scoped {
		// Without the parentheses, needrestart would mistake a service named "ssh.service" for the
		// host's unit.
		if err := j.Cgroup.enterScope(ctx, t.pid, "Warden task "+j.TaskID+" ("+j.Service+")", j.StopGrace); err != nil {
			jobW.Close()
			_ = cmd.Process.Kill()
			<-t.done
			return nil, cmp.Or(ctx.Err(), err)
		}
	}
	started := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	err = t.instruct(ctx, j, spec, jobW, reportR)
	jobW.Close()
	if !started() {
		<-t.done
		return nil, ctx.Err()
	}
	if err != nil {
		_ = cmd.Process.Kill()
		<-t.done
		return nil, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks[t.id] = t
	return t, nil
}

// errLeaseEnded refuses the start of a task whose lease has ended during a long pull.
var errLeaseEnded = fmt.Errorf("%w: %s", executor.ErrInterrupted, executor.LeaseEnded)

// instruct sends the job to the supervisor. When the supervisor asks for that, it attaches the
// first clients and connects the task's network namespace. It returns the error that the supervisor
// reports, or nil once the program runs.
func (t *task) instruct(ctx context.Context, j job, spec executor.Spec, jobs io.Writer, reports io.Reader) error {
	const op = "sending the job to the task's supervisor"
	spec, _ = asJob(spec)
	sendErr := j.send(jobs, slices.Concat(spec.Secrets, spec.Configs))
	var r report
	err := readFrame(reports, &r)
	for err == nil && (r.Console || r.Netns) {
		if r.Console {
			if err := spec.Attach(ctx, t); err != nil {
				return warden.Wrap("waiting for a client to attach", err)
			}
		} else if spec.Connect != nil {
			if err := spec.Connect(ctx, netns.Of(t.pid)); err != nil {
				return warden.Wrap("connecting the task's network", err)
			}
		}
		sendErr = writeFrame(jobs, connected{})
		r = report{}
		err = readFrame(reports, &r)
	}
	switch {
	case sendErr != nil && r.Code == "":
		return warden.Recode(warden.CodeInternal, op, sendErr)
	case err != nil:
		return warden.Recode(warden.CodeInternal, op, err)
	case r.Unjailed != "":
		t.e.dropped.Drop(t.e.logger, protection.Supervisors, errors.New(r.Unjailed))
	}
	return r.err()
}

func (e *Executor) cgroupOf(taskID string) cgroup {
	c := cgroup{Dirs: e.cgroups, Parent: e.parent, Task: taskID}
	if e.scoped {
		c.Parent += "-" + taskID + scopeSuffix
	}
	return c
}

// lockDir creates and locks the lock file in a task's directory. The supervisor inherits the open
// file, and with it the lock.
func lockDir(dir string) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, err
	}
	return lock, nil
}

// locked reports whether a supervisor, or a daemon about to start one, holds the lock of dir.
func locked(dir string) bool { return errors.Is(tryLock(dir), unix.EWOULDBLOCK) }

// tryLock takes the lock of dir and releases it again.
func tryLock(dir string) error {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if err != nil {
		return err
	}
	defer lock.Close()
	return unix.Flock(int(lock.Fd()), unix.LOCK_SH|unix.LOCK_NB)
}

const (
	removing  = ".removing-"     // name prefix of a directory that is being removed
	startTime = 10 * time.Second // how long Adopt waits for a supervisor's record
)

// Adopt returns the tasks of the state directory; see executor.Executor. It also cleans up partly
// created and partly removed tasks, and cgroups that belong to no task.
func (e *Executor) Adopt(ctx context.Context) ([]executor.Task, error) {
	const op = "adopting tasks"
	e.trials.Lock()
	defer e.trials.Unlock()
	e.starts.Lock()
	defer e.starts.Unlock()
	entries, err := os.ReadDir(e.dir)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	var tasks []executor.Task
	keep := map[string]bool{}
	for _, entry := range entries {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		name := entry.Name()
		switch {
		case strings.HasPrefix(name, removing):
			if err := os.RemoveAll(filepath.Join(e.dir, name)); err != nil {
				return nil, warden.Recode(warden.CodeInternal, op, err)
			}
		case entry.IsDir() && warden.ValidID(name):
			keep[name] = true
			t, err := e.adopt(ctx, name)
			if err != nil {
				return nil, warden.Wrap(op, err)
			}
			if t != nil {
				tasks = append(tasks, t)
			} else {
				delete(keep, name)
			}
		}
	}
	if err := e.sweep(keep); err != nil {
		e.logger.Warn("failed to delete a cgroup", "error", err)
	}
	return tasks, nil
}

// adopt returns the task with the given ID. If the task never started or was a trial, adopt removes
// it and returns nil.
func (e *Executor) adopt(ctx context.Context, id string) (*task, error) {
	e.mu.Lock()
	known := e.tasks[id]
	e.mu.Unlock()
	if known != nil {
		return known, nil
	}
	t := &task{e: e, id: id, dir: filepath.Join(e.dir, id), cgroup: e.cgroupOf(id), done: make(chan struct{})}
	var r record
	err := readJSON(t.dir, recordFile, &r)
	for deadline := time.Now().Add(startTime); errors.Is(err, fs.ErrNotExist) && locked(t.dir) && time.Now().Before(deadline); {
		// The previous daemon died while starting this supervisor, which has not written its record
		// yet.
		if !warden.Sleep(ctx, 10*time.Millisecond) {
			return nil, ctx.Err()
		}
		err = readJSON(t.dir, recordFile, &r)
	}
	if err != nil {
		if locked(t.dir) {
			return nil, warden.Hint(warden.Errorf(warden.CodeCorrupt, "adopting task "+id, "its supervisor runs, but %s is missing or damaged: %w", filepath.Join(t.dir, recordFile), err),
				"end the task with `fuser -k "+shellword.Quote(filepath.Join(t.dir, lockFile))+"`, or reboot the host. "+
					"Then start the daemon again: the service replaces the task")
		}
		return nil, t.wipe()
	}
	t.idBase, t.pid, t.netns, t.grace, t.exposed = r.IDBase, r.PID, r.Netns, r.StopGrace, r.Exposed
	if service := cmp.Or(r.Service, "the service of task "+id); !r.Jails {
		t.oldService = service
	} else if r.Unjailed != "" {
		t.unjailed = "a task of " + service + " still runs from before the daemon's restart: " + r.Unjailed
	}
	nextdir.Adopt(&t.Holder, t.dir)
	if r.Cgroup != nil {
		t.cgroup = *r.Cgroup
	}
	if err := t.find(r); err != nil {
		return nil, warden.Recode(warden.CodeInternal, "adopting task "+id, err)
	}
	if r.Probe {
		return nil, t.Remove(ctx)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if known := e.tasks[id]; known != nil {
		return known, nil
	}
	e.tasks[id] = t
	e.logger.Info("adopted task", "task_id", id, "supervisor_pid", t.pid)
	return t, nil
}
