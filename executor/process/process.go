// Package process runs tasks as processes of this machine in namespaces of their own, with no engine.
//
// Each task has three kinds of processes. Its supervisor is a part of this same binary (Self), in a session of its own: it outlives
// the daemon, owns the task's output, exit status and cgroup, and writes how the task ended. Its init, again that part, is
// process 1 of the task: it builds the root, gives up every right, starts the program, passes signals on and reaps. The
// program is init's child. When the supervisor dies, init and all of the task die with it.
//
// A task has its own mount, pid, ipc, uts, cgroup and user namespaces. Uid 0 in it is one of 65536 uids of the host that no
// other task of this daemon has; without user namespaces the task has one such uid and sees it as it is. It has no
// capabilities, no_new_privs, a seccomp filter, and sees of the host only what enterHost puts there.
//
// A task of an image has the image as its root (overlay.go, imageroot.go). With ordinary confinement, root of the image has a few capabilities over the
// image's own users and files, and can write to it; it is nobody on the host like any other uid of the task.
//
// By default, a task of the image host uses the host network: it reaches everything that listens on the host's loopback and on abstract sockets, and cannot listen on
// ports below net.ipv4.ip_unprivileged_port_start. Other tasks get a network namespace of their own (netns.go).
//
// Invariants: secrets go from the daemon to the supervisor by a pipe, from there to a tmpfs that has no path on the host, and
// are wiped (package refresh replaces that tmpfs without the supervisor); the task's directory holds neither a secret nor a command nor an environment; no process of a task has a right on
// the host that "nobody" lacks; Remove leaves no file, mount, cgroup or process.
//
// Where systemd manages cgroup v2, each task has a scope of its own (scope.go), so that its daemon can be restarted.
//
// It needs Linux 5.12, and 5.19 for images. It trusts the kernel, root on this host, and the state directory, which only root may open. References: namespaces(7),
// user_namespaces(7), pivot_root(2), seccomp(2), capabilities(7), cgroups(7).
package process

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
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
	"warden/executor/mounts"
	"warden/internal/cgroups"
	"warden/internal/netns"
	"warden/taskspec"
	"warden/tmpfsmount"
)

// Image is the only image of this executor: the host's own files, read-only.
const Image = warden.HostImage

// The words that make this binary a supervisor or an init.
const (
	superviseVerb = "internal-supervise"
	initVerb      = "internal-init"
)

// A supervisor and an init stay on their first thread: rights are a thread's, and so is being somebody's parent for
// PR_SET_PDEATHSIG.
func init() {
	if len(os.Args) > 1 && (os.Args[1] == superviseVerb || os.Args[1] == initVerb) {
		runtime.LockOSThread()
	}
}

// Main does the job of a supervisor or an init if args, which are os.Args, say so, and does not return then. Else it reports
// false. It belongs first in main, and in TestMain of tests that start tasks.
func Main(args []string) (handled bool) {
	if len(args) < 2 {
		return false
	}
	switch args[1] {
	case superviseVerb:
		os.Exit(supervise())
	case initVerb:
		os.Exit(runInit())
	case checkVerb:
		os.Exit(0)
	}
	return false
}

// Executor runs tasks of one state directory. It implements executor.Executor.
type Executor struct {
	dir, self, parent string
	mounts            string
	userNS            bool
	cgroups           map[string]string
	scoped            bool // tasks have scopes of systemd
	foreign           []confine.Range
	logger            *slog.Logger
	images            Images // nil: it runs none
	noImages          string // why it has none
	layerBytes        int64
	tried             func() (blank, trouble string) // tryImages, once
	node              mounts.Node

	trials sync.Mutex   // held across a trial and across Adopt, which would take its task for one of the daemon's
	starts sync.RWMutex // held for reading across a start and for writing across Adopt, which removes what is half made

	mu      sync.Mutex // guards the fields below; held across nothing that blocks
	tasks   map[string]*task
	claimed map[uint32]bool // slots of uids of tasks that are being started
}

// Option changes what New finds out by itself.
type Option func(*Executor)

// WithNode says where the volumes are (in the state directory unless told otherwise), and which paths of the node tasks see only if these are allowed by themselves.
func WithNode(node mounts.Node) Option { return func(e *Executor) { e.node = node } }

// WithoutUserNamespaces gives each task a plain uid, as on kernels that cannot do more.
func WithoutUserNamespaces(e *Executor) { e.userNS = false }

// WithBindMounts mounts secrets as where detached mounts cannot be built. Then there are no user namespaces either.
func WithBindMounts(e *Executor) { e.mounts = tmpfsmount.Bind }

// WithoutCgroups leaves tasks without limits, as where no hierarchy is writable.
func WithoutCgroups(e *Executor) { e.cgroups, e.scoped = nil, false }

// New returns an executor that keeps tasks under stateDir, which it creates, and executes self, a path that everybody may execute
// of a binary whose main is Main: see Self, or of this very binary ("/proc/self/exe"). It starts one task for a moment to see what this machine can do. Call
// Adopt before Start. Errors: CodePermissions unless run by root; CodeUnsupported if no task can be started here.
func New(stateDir, self string, logger *slog.Logger, options ...Option) (*Executor, error) {
	const op = "opening the process executor"
	if os.Geteuid() != 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodePermissions, op, "it needs root to create namespaces and users"), "run the daemon as root")
	}
	dir, err := filepath.Abs(stateDir)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm()&0o077 != 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodePermissions, op, "other users can open %s", dir), "chmod 700 "+dir)
	}
	cgroups, scoped, cgroupsErr := cgroups.Hierarchies()
	sum := sha256.Sum256([]byte(dir))
	e := &Executor{dir: dir, self: self, parent: "warden-" + hex.EncodeToString(sum[:6]), mounts: tmpfsmount.Probe(), userNS: true,
		cgroups: cgroups, scoped: scoped, foreign: confine.SubordinateIDs(), logger: logger, layerBytes: LayerBytesMax, tasks: map[string]*task{}, claimed: map[uint32]bool{}}
	for _, option := range options {
		option(e)
	}
	if e.node.Volumes == "" {
		e.node.Volumes = filepath.Join(dir, ".volumes")
	}
	if e.mounts == tmpfsmount.Bind {
		e.userNS = false // uid 0 of one may not open the directory that is bound
	}
	if e.userNS {
		if err := e.probe(false, ""); err != nil {
			e.userNS = false
			logger.Warn("tasks get no user namespaces of their own", "error", err)
		}
	}
	if !e.userNS {
		if err := e.probe(false, ""); err != nil {
			return nil, warden.Recode(warden.CodeUnsupported, op, explain(err))
		}
	}
	e.tried = sync.OnceValues(e.tryImages)
	if missing := unlimited(e.cgroups); len(missing) > 0 {
		logger.Warn("cannot limit the CPU and memory of tasks: found no writable cgroup", "controllers", missing, "error", cgroupsErr)
	}
	return e, nil
}

// Name returns "process".
func (e *Executor) Name() string { return "process" }

// SecretMounts returns tmpfsmount.Detached or tmpfsmount.Bind.
func (e *Executor) SecretMounts() string { return e.mounts }

// Ability returns how it runs images of a kind, with the limits that this machine's cgroups enforce. Whether the machine can run images is tried when that is
// first asked: where a Docker Engine runs them all, nobody asks.
func (e *Executor) Ability(kind string) (executor.Ability, bool) {
	a := executor.Ability{Kind: kind, Executor: e.Name(), LimitsCPU: e.cgroups["cpu"] != "", LimitsMemory: e.cgroups["memory"] != ""}
	if kind == warden.KindImage && (e.images != nil || e.noImages != "") {
		_, a.Trouble = e.tried()
		return a, true
	}
	return a, kind == warden.KindHost
}

// probe starts a task that has no command; of an image with the file system blank, where it is to have one.
func (e *Executor) probe(image bool, blank string) error {
	e.trials.Lock()
	defer e.trials.Unlock()
	id := warden.NewID()
	j := job{TaskID: id, IDBase: confine.IDFirst, UserNS: e.userNS, SecretMounts: e.mounts, ProbeOnly: true, Service: "(a trial)", FromImage: image, Blank: blank}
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

// Start starts a task as executor.Executor says. Errors: CodeInvalid for another image than host, no command, a bad ID,
// environment or secret, and a command that is not there or cannot run; CodeExists for a task that is there; CodeUnsupported
// for a limit that cannot be enforced. It takes about 10 ms.
func (e *Executor) Start(ctx context.Context, spec executor.Spec) (executor.Task, error) {
	j, err := e.job(spec)
	if err == nil && j.FromImage {
		var img Unpacked
		if img, err = e.images.Get(ctx, spec); err == nil {
			defer img.Hold.Close() // nil is fine
			j.hold, err = img.Hold, j.fromImage(img)
		}
	}
	if err != nil {
		return nil, warden.Wrap("starting task "+spec.TaskID, err)
	}
	j.IDBase = e.claimIDs()
	defer e.unclaimIDs(j.IDBase)
	t, err := e.launch(ctx, j, spec)
	if err != nil {
		return nil, warden.Wrap("starting task "+spec.TaskID, err)
	}
	e.logger.Info("started task", "task_id", spec.TaskID, "service", spec.ServiceName, "supervisor_pid", t.pid)
	return t, nil
}

// RemoveVolume deletes a volume, as executor.Volumes says.
func (e *Executor) RemoveVolume(ctx context.Context, name string) error {
	return e.node.Remove(ctx, name)
}

// job checks a spec.
func (e *Executor) job(spec executor.Spec) (job, error) {
	const op = "checking the task"
	if err := spec.Check(); err != nil {
		return job{}, err
	}
	if err := e.checkContainer(spec.Program); err != nil {
		return job{}, err
	}
	if len(spec.Mounts) > 0 && e.mounts != tmpfsmount.Detached {
		return job{}, warden.Errorf(warden.CodeUnsupported, op, "mounts need Linux 5.12 or later")
	}
	j := job{Node: e.node, TaskID: spec.TaskID, Service: spec.ServiceName, Program: spec.Program, Check: spec.Health.Command(nil), UserNS: e.userNS, SecretMounts: e.mounts, FromImage: warden.KindOf(spec.Image) == warden.KindImage}
	if j.FromImage {
		a, able := e.Ability(warden.KindImage)
		switch {
		case !able:
			return job{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the process executor cannot run image %.200q", spec.Image),
				`use the image "host" and a command, or a node with the docker executor`)
		case a.Trouble != "":
			return job{}, warden.Errorf(warden.CodeUnsupported, op, "%s", a.Trouble)
		}
		j.Blank, _ = e.tried()
	} else if j.Command = j.CommandLine(nil, nil); len(j.Command) == 0 || j.Command[0] == "" {
		return job{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it has no command, and the image host has no default"),
			"give a command after the image")
	}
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

// headers returns what a supervisor has to know of secrets or configs before their values.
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

// claimIDs draws a slot of uids that no task of this executor has, and no user of this host by /etc/subuid: whoever has a
// task's uid reads its secrets. The claim holds until unclaimIDs; by then the task is known, or gone.
func (e *Executor) claimIDs() uint32 {
	e.mu.Lock()
	defer e.mu.Unlock()
	used := maps.Clone(e.claimed)
	for _, t := range e.tasks {
		used[t.idBase] = true
	}
	base := confine.DrawIDs(e.foreign, func(base uint32) bool { return used[base] })
	e.claimed[base] = true
	return base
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
		return nil, warden.Errorf(warden.CodeExists, "creating the task's directory", "it exists")
	} else if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "creating the task's directory", err)
	}
	j.Cgroup = e.cgroupOf(j.TaskID)
	t := &task{e: e, id: j.TaskID, dir: j.Dir, idBase: j.IDBase, netns: j.ownNetns(), cgroup: j.Cgroup, grace: j.StopGrace, done: make(chan struct{})}
	defer func() {
		if err == nil {
			return
		}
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
	stderr, err := os.OpenFile(filepath.Join(j.Dir, panicFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	defer stderr.Close()
	var checks *os.File // nil is a descriptor that is closed
	if len(j.Check) > 0 {
		if checks, err = health.Prepare(j.Dir, j.Health); err != nil {
			return nil, err
		}
		defer checks.Close()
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
	hold := j.hold // the supervisor has it for as long as the task lives
	if hold == nil {
		hold = lock
	}
	cmd := &exec.Cmd{Path: e.self, Args: []string{"warden", superviseVerb, j.TaskID}, Dir: "/", Env: []string{"GOMAXPROCS=1"}, Stderr: stderr,
		ExtraFiles: []*os.File{jobR, reportW, lock, hold, checks}, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	err = cmd.Start()
	jobR.Close()
	reportW.Close()
	if err != nil {
		return nil, errors.Join(warden.Recode(warden.CodeInternal, op, err), jobW.Close())
	}
	t.pid, t.process = cmd.Process.Pid, cmd.Process
	go func() { // ends with the supervisor
		_ = cmd.Wait() // how the task ended is in its file
		t.end()
	}()
	if e.scoped {
		if err := j.Cgroup.enterScope(ctx, t.pid, "Warden task "+j.TaskID+" "+j.Service); err != nil {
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

// instruct gives the supervisor its job, connects the task's network namespace where it has one to connect, and returns what the supervisor reports.
func (t *task) instruct(ctx context.Context, j job, spec executor.Spec, jobs io.Writer, reports io.Reader) error {
	const op = "instructing the task's supervisor"
	sendErr := j.send(jobs, slices.Concat(spec.Secrets, spec.Configs))
	var r report
	err := readFrame(reports, &r)
	if err == nil && r.Netns {
		if spec.Connect != nil {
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

// lockDir makes and takes the lock of a task's directory. The open file carries it from the daemon to the supervisor.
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
func locked(dir string) bool {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if err != nil {
		return false
	}
	defer lock.Close()
	return errors.Is(unix.Flock(int(lock.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

const (
	removing  = ".removing-"     // prefix of a directory on its way out
	startTime = 10 * time.Second // for a supervisor to write its record
)

// Adopt returns the tasks of the state directory, as executor.Executor says. It also removes what was left half made or half
// removed, and cgroups without a task.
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

// adopt returns the task of one directory; nil for one that was never started, which it removes.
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
		if !warden.Sleep(ctx, 10*time.Millisecond) { // a supervisor whose daemon died just now
			return nil, ctx.Err()
		}
		err = readJSON(t.dir, recordFile, &r)
	}
	if err != nil {
		if locked(t.dir) {
			return nil, warden.Hint(warden.Errorf(warden.CodeCorrupt, "adopting task "+id, "its supervisor runs, but %s is missing or damaged: %w", filepath.Join(t.dir, recordFile), err),
				"end the task with `fuser -k "+filepath.Join(t.dir, lockFile)+"`, or reboot the host. Then start the daemon again: the service replaces the task")
		}
		return nil, t.wipe()
	}
	t.idBase, t.pid, t.netns, t.grace = r.IDBase, r.PID, r.Netns, r.StopGrace
	if r.Cgroup != nil {
		t.cgroup = *r.Cgroup
	}
	if err := t.find(); err != nil {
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
