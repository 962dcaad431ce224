// Package executor defines the interface of an executor. An executor runs the program of a task on
// this machine, isolates it from other tasks, and gives it its secrets.
//
// The package contains only the interface and its value types. The implementations are
// executor/docker and executor/process, and each must pass the test suite in executor/conformance.
// An executor knows nothing about services, nodes, restarts or zones. It starts a task once, sees
// it end once, and removes it.
//
// Every implementation keeps these invariants:
//   - Secrets, configs and the identity are in place before the program's first instruction.
//   - A secret is visible only to its task, and disappears when the task ends.
//   - A secret never appears in an argument, log, error or file on disk.
//   - A secret is in no environment, unless SecretFile.Env asks for that. Then only the task's own
//     programs have the variable.
//   - Tasks and their secrets are unaffected if the daemon dies.
//   - A task with strict confinement never runs as uid 0 of the host.
package executor

import (
	"context"
	"time"

	"warden/internal/network/egress"
	"warden/internal/running/lease"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// SecretFile is a secret or a config of a task. UID and GID are ids as the task sees them. Mode
// holds the permission bits.
type SecretFile struct {
	// Target is an absolute path. The target of a secret may also be relative to warden.SecretsDir.
	Target         string
	UID, GID, Mode uint32
	Data           sensitive.Bytes
	// Signal names the signal, such as "SIGHUP", that Refresh sends when the file's value changes.
	// If it is empty, no signal is sent.
	Signal string
	// Env names an environment variable that also gets a secret's value, as EnvValue returns it.
	// The program, its health check and commands have the variable. Refresh leaves it alone.
	Env string

	apart bool // set by PlacingSecrets
}

// Spec describes the task that Start is to run.
type Spec struct {
	TaskID      string
	ServiceName string
	// ServiceID, NodeID and TaskName are only for a container's labels. TaskName is Swarm's name of
	// the task, such as web.1.ID.
	ServiceID, NodeID, TaskName string
	taskspec.Program
	Secrets []SecretFile
	Configs []SecretFile    // read-only for the task; may be stored on disk
	Login   sensitive.Login // used to pull the image; the task never sees it

	Identity *Identity // nil if the task has none
	Makes    bool      // whether the task gets warden.NextDir; see Maker

	// Connect connects the network namespace of a task with taskspec.NetworkOwn. Start calls it
	// before the program runs, when the namespace has only a loopback device. netns is a path to
	// the namespace that is valid during the call. If Connect fails, Start fails. If Start fails
	// later, the namespace and its devices are removed. If Connect is nil, the task has only the
	// loopback device.
	Connect func(ctx context.Context, netns string) error

	// Egress limits the addresses from which the task's shares are mounted. nil allows all.
	Egress *egress.List

	// Lease, unless it is nil, ends the task even if the daemon hangs or is dead. An executor that
	// cannot promise that refuses the task.
	Lease *lease.Lease

	// Attach, unless it is nil, is called by Start when the image is ready and the program has not
	// run yet. A client that attaches during the call misses none of the program's output. The
	// program runs when Attach returns nil. If Attach fails, Start fails.
	Attach func(ctx context.Context, a Attacher) error
}

// Nameserver is the address of the DNS server inside the network namespace of a task with
// taskspec.NetworkOwn. The task's /etc/resolv.conf lists only this server. It also sets ndots:0, so
// that resolvers try a service name as it is before they append a search domain.
const Nameserver = "127.0.0.11"

// OwnGrace tells Task.Stop to use the task's own Spec.StopGrace, or warden.StopGraceDefault if the
// spec had none.
const OwnGrace time.Duration = -1

// Exit describes how a task ended.
type Exit struct {
	Code        int       // the program's exit code, or 128 plus the signal's number
	Signal      string    // the signal that killed the program, such as "SIGKILL", or ""
	Error       string    // why the program never ran or was ended from outside, or ""
	OutOfMemory bool      // whether the memory limit has killed a process at any time, even a child
	At          time.Time // in UTC

	// Interrupted is true if the host ended the task: by a shutdown, a loss of power, or a stop of
	// the Docker Engine. Error then says how, and Code says nothing about the task's work.
	Interrupted bool `json:",omitempty"`
}

// Ability describes how an executor runs one kind of image (warden.KindHost or warden.KindImage).
type Ability struct {
	Kind, Executor          string // the kind of image, and the name of the executor
	Trouble                 string // why no task can start at the moment; "" if tasks can start
	LimitsCPU, LimitsMemory bool   // whether the executor enforces these limits
	SharesRoot              bool   // whether root of an ordinary task is root of the node
	GrantsAny               bool   // whether tasks can get any capability, even over the node
	IDMax                   uint32 // the highest uid or gid that a task can run as; 0: no limit
	LacksFiles              bool   // whether images from files and folders of the node cannot run
	LacksBridge             bool   // whether an image cannot run without a network setting
	// UnusedLogDriver names the engine's default log driver if that driver forwards logs. The
	// driver gets no output of Warden's tasks.
	UnusedLogDriver string
}

// Executor runs tasks. Safe for concurrent use.
type Executor interface {
	// Name returns the name by which operators select the executor: "docker" or "process".
	Name() string
	// SecretMounts returns the method that mounts secrets into tasks: tmpfsmount.Detached or
	// tmpfsmount.Bind.
	SecretMounts() string
	// Ability describes how the executor currently runs the given kind of image, and reports
	// whether the executor supports that kind. It does not wait for an external service, but the
	// first call for a kind may run a trial task.
	Ability(kind string) (Ability, bool)
	// Start starts a task and returns when its program is running. If Start fails, it leaves
	// nothing behind. CodeInvalid means that the task can never run on this node (it is rejected),
	// and any other code means that the task failed. The caller remains responsible for wiping
	// Spec.Secrets, Spec.Configs and Spec.Login.
	Start(ctx context.Context, spec Spec) (Task, error)
	// Adopt returns the running and ended tasks of this state directory, sorted by ID. A daemon
	// calls it after a restart. Adopt also removes the tasks that an earlier daemon left partly
	// created.
	Adopt(ctx context.Context) ([]Task, error)
}

// Image describes an image that is stored on a node.
type Image struct {
	ID    string // the image's digest
	Names []string
	Size  int64     // in bytes
	Used  time.Time // when a task last requested the image; zero if unknown
	InUse bool      // whether a task is using the image
}

// Images is implemented by executors that can list and prune the node's images.
type Images interface {
	ListImages(ctx context.Context) ([]Image, error)
	// PruneImages removes the images that no task uses, except those in keep, which are named as in
	// a Spec. Images that may belong to someone else are never removed. It returns the removed
	// images and the number of bytes freed, as far as that number is known.
	PruneImages(ctx context.Context, keep []string) (removed []Image, freed int64, err error)
}

// Puller is implemented by executors that can get an image before a task needs it.
type Puller interface {
	// Pull returns when the node has the image that Start would use for the spec. It reads only the
	// spec's TaskID, Image, Login and Container.Edition, and TaskID may be that of a running task.
	// The caller remains responsible for wiping Spec.Login.
	Pull(ctx context.Context, spec Spec) error
}

// Volumes is implemented by executors whose tasks can mount volumes. Start creates a named volume
// if it does not exist yet.
type Volumes interface {
	// RemoveVolume deletes a volume and returns when all of its data is gone. It returns nil if the
	// volume does not exist. It is called only when an operator removes the volume, and never while
	// a running task uses the volume. Errors: CodeInUse if something outside Warden uses the
	// volume, which then stays unchanged.
	RemoveVolume(ctx context.Context, name string) error
}

// Task is a handle to a started task. It is safe for concurrent use, and a task may have several
// handles.
type Task interface {
	ID() string
	// Netns returns a path to the task's network namespace, which is valid while the task runs. It
	// returns "" if the task has ended or has no namespace of its own.
	Netns() string
	// Wait blocks until all processes of the task have ended, and returns the exit status.
	Wait(ctx context.Context) (Exit, error)
	// Stop sends the program its stop signal (SIGTERM by default), kills the whole task after
	// grace, and returns when the task has ended. grace may be OwnGrace. Stop returns nil if the
	// task has already ended. A second call with a shorter grace kills the task sooner. If ctx
	// is done first, Stop returns but the task is still stopped.
	Stop(ctx context.Context, grace time.Duration) error
	// Refresh replaces the values of a running task's secrets and configs. The caller passes all
	// files that the task was started with, in any order. A reader sees either the old file or the
	// new one, with the same owner and mode, and all secrets below warden.SecretsDir change at
	// once. The program then receives the Signal of each changed file, and each distinct signal
	// only once.
	//
	// Files that already have the given value are left alone, so the call is idempotent, even
	// across a restart of the daemon. Refresh does nothing if the task has ended. Errors:
	// CodeConflict if the task has moved one of the files; CodeUnsupported if the kernel cannot
	// replace them.
	Refresh(ctx context.Context, secrets, configs []SecretFile) error
	// Health runs the health check that the spec or the image defines, and passes the task's health
	// to f. The first call of f gets the last known state, even if ctx is already done. After that,
	// f is called on each change until ctx is done, the task ends, or the task becomes unhealthy.
	//
	// Checks run only during a call of Health, and only one call may be active at a time. If the
	// task has no health check, Health returns at once without calling f. An error means that this
	// machine could not run the check, and says nothing about the task's health.
	Health(ctx context.Context, f func(Health)) error
	// Logs calls f with each line of the task's output, oldest first. It returns the first error of
	// f, or nil at the end of the log. With Follow, the log ends when the task ends.
	Logs(ctx context.Context, o LogOptions, f func(Line) error) error
	// Remove kills the task if it is still running and deletes everything that belongs to it,
	// including its logs. Wait on this handle still returns the exit status afterwards.
	Remove(ctx context.Context) error
}

// Remounter is implemented by tasks that can have a taskspec.Mount.Socket. A socket dies with the
// daemon that listens on it, so the next daemon gives the running task a new one.
type Remounter interface {
	// Remount mounts the socket wherever the task has an earlier socket from the same folder. The
	// folder must hold only this task's sockets, under names that no other file has, and must keep
	// them until the task ends. Remount does nothing if the task has ended.
	Remount(ctx context.Context, socket string) error
}

// ShareUser is implemented by tasks that can mount network shares.
type ShareUser interface {
	// SilentServers returns the servers of the running task's shares that have stopped answering,
	// sorted. It never waits for a server.
	SilentServers() []string
	// ShareCalls returns what the running task's shares need of the zone's egress list. The result
	// is empty for a moment after the start. It never waits for a server.
	ShareCalls() []egress.Rule
}

// Health is the result of a task's health checks.
type Health struct {
	State   HealthState
	Failure string // why the last check failed, as one printable line; "" if the task is healthy
}

// HealthState is the state of a task's health. The numbers are those of api.Health.
type HealthState int

const (
	HealthUnchecked HealthState = iota // the task has no health check
	HealthStarting                     // no check has succeeded yet
	HealthHealthy
	HealthUnhealthy // too many checks failed in a row
)

// LogOptions selects the lines that Task.Logs returns.
type LogOptions struct {
	Follow bool
	Tail   int64     // start with the last Tail existing lines; negative means all
	Since  time.Time // skip older lines; the zero time skips none
}

// Line is one line of output without its newline. Output longer than warden.LogLineMax is split
// into several Lines.
type Line struct {
	Time   time.Time // when the line was read from the task, in UTC
	Stderr bool
	Data   []byte
	End    LineEnd
}

// DiskFullNote begins the line of standard error that an executor puts in the place of output which
// it could not store. A task can print the same text.
const DiskFullNote = "warden: the node's disk was full; lines lost or cut here: "

// LineEnd tells whether a newline followed a Line in the task's output. The numbers are those of
// api.LineEnd.
type LineEnd int

const (
	// EndUnknown is used if an older version of Warden or of the engine wrote the log. The line
	// most likely ended with a newline.
	EndUnknown LineEnd = iota
	EndNewline
	// EndNone means that the line continues in the next Line of the same output, or that the output
	// ended without a newline.
	EndNone
)

// Await blocks until done is closed or ctx is done, and returns the error of ctx in the second
// case. If done is already closed, Await returns nil even if ctx is done too.
func Await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	default:
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
