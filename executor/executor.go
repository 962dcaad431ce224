// Package executor defines the interface of an executor. An executor runs the program of one task on this machine, isolated from other
// tasks, and gives it its secrets.
//
// It holds the interface and its values only; executor/docker and executor/process are the implementations,
// executor/conformance the suite that each must pass. An executor deliberately knows nothing of services, nodes, restarts or zones: a task is started once,
// ends once and is removed.
//
// Invariants that every implementation keeps: secrets and configs are in place before the program's first instruction; secrets are seen by
// their task alone and end with it; they are in no argument, environment, log, error or file on disk; the death of the daemon
// changes neither task nor secret; no task with strict confinement runs as uid 0 of the host.
package executor

import (
	"context"
	"time"

	"warden/internal/sensitive"
	"warden/taskspec"
)

// SecretFile is a secret or config of a task. UID and GID are as the task sees them, Mode has permission bits.
type SecretFile struct {
	Target         string // of a secret: one path element, under warden.SecretsDir; of a config: an absolute path
	UID, GID, Mode uint32
	Data           sensitive.Bytes
	Signal         string // that Refresh sends when this file has a new value: "SIGHUP"; "": none
}

// Spec is what Start needs to know of a task.
type Spec struct {
	TaskID      string
	ServiceName string
	taskspec.Program
	Secrets []SecretFile
	Configs []SecretFile    // files that the task can only read; they may be on disk
	Login   sensitive.Login // for the registry of the image, to get it with; the task never sees it

	// Connect connects the network namespace of a task with taskspec.NetworkOwn. Start calls it when the namespace exists and has only a loopback device,
	// before the first instruction of the program. netns is a path that opens the namespace during the call. An error of Connect is an error of Start.
	// If Start fails afterwards, the namespace and its devices are removed. nil: the task has only the loopback device.
	Connect func(ctx context.Context, netns string) error
}

// Nameserver is the DNS server of tasks with taskspec.NetworkOwn, inside their network namespace. Their /etc/resolv.conf names only this server, with
// ndots:0, so that resolvers try the name of a service as a full name before they try any search domain.
const Nameserver = "127.0.0.11"

// OwnGrace stands for the grace that a task was started with (Spec.StopGrace), or warden.StopGraceDefault without one.
const OwnGrace time.Duration = -1

// Exit is how a task ended.
type Exit struct {
	Code        int       // of the program; 128 + number where a signal ended it
	Signal      string    // its name, "SIGKILL"; else ""
	Error       string    // why the program never ran, or what ended it in its stead; else ""
	OutOfMemory bool      // the memory limit was hit and something of the task was killed for it
	At          time.Time // UTC
}

// Ability is one kind of image (warden.KindHost, warden.KindImage) that an executor runs.
type Ability struct {
	Kind, Executor          string // Executor is the name of the one that runs it
	Trouble                 string // why it can start no task at present; "": it can
	LimitsCPU, LimitsMemory bool   // it holds tasks to limits
	SharesRoot              bool   // root of an image with ordinary confinement is root of the node
	GrantsAny               bool   // it gives tasks each capability, also those over the node
}

// Executor runs tasks. Safe for concurrent use.
type Executor interface {
	// Name is the name that the operator chooses it by: "docker" or "process".
	Name() string
	// SecretMounts tells how secrets come to tasks: tmpfsmount.Detached or tmpfsmount.Bind.
	SecretMounts() string
	// Ability returns how it runs images of a kind at present, and whether it knows the kind at all. It waits for nobody else; the first call for a kind may
	// try it out.
	Ability(kind string) (Ability, bool)
	// Start returns when the program runs. On an error nothing is left behind: CodeInvalid says that this task can never
	// run here (rejected), any other code that it failed. Spec.Secrets, Spec.Configs and Spec.Login stay the caller's to wipe.
	Start(ctx context.Context, spec Spec) (Task, error)
	// Adopt returns the tasks of this state directory that still exist, running or ended, sorted by ID: for a daemon that
	// starts again. It also clears away what dead daemons left half made.
	Adopt(ctx context.Context) ([]Task, error)
}

// Image is an image that a node has.
type Image struct {
	ID    string // its digest
	Names []string
	Size  int64     // bytes
	Used  time.Time // when a task got it last; zero: not known
	InUse bool      // a task has it
}

// Images is an Executor that knows which images the node has.
type Images interface {
	ListImages(ctx context.Context) ([]Image, error)
	// PruneImages removes the images that no task has, but those that keep names as specs do, and returns what it removed and how many bytes that frees, as far
	// as is known. What may belong to somebody else stays.
	PruneImages(ctx context.Context, keep []string) (removed []Image, freed int64, err error)
}

// Volumes is an Executor whose tasks can have volumes. Start makes the named ones that do not exist yet.
type Volumes interface {
	// RemoveVolume deletes the volume with all that is in it, and returns when nothing of it is left. One that does not exist is no error.
	// It is called only if an operator removes the volume, and not while a task that has not ended has it. Errors: CodeInUse if something outside
	// Warden has it: then it is as before.
	RemoveVolume(ctx context.Context, name string) error
}

// Task is one started task. Safe for concurrent use; several handles of one task may exist.
type Task interface {
	ID() string
	// Netns returns a path that opens the task's network namespace while the task runs; "" where it has none of its own, or has ended.
	Netns() string
	// Wait returns when the task has ended and nothing of it runs any more.
	Wait(ctx context.Context) (Exit, error)
	// Stop asks the program to end (SIGTERM, or what its image names), kills all of the task after grace, which may be OwnGrace, and returns when it has ended. Stopping a
	// task that has ended is no error. A second Stop with a shorter grace counts. If ctx ends first the order still stands.
	Stop(ctx context.Context, grace time.Duration) error
	// Refresh makes a running task have other values of its secrets and configs: all of those that it was started with, in any order. A reader finds the
	// old file or the new one, with the same owner and mode, and secrets change together. Then the program gets the signals of the files that have changed, each
	// once. Files that have their value already are left alone, so that the call can be repeated, also by a daemon that has started again. A task that has
	// ended is left as it is. Errors: CodeConflict where the task has moved a file away; CodeUnsupported where the kernel cannot do it.
	Refresh(ctx context.Context, secrets, configs []SecretFile) error
	// Health has the program checked as the spec or the image says, and calls f with the task's health: first with what is known, also where ctx has ended, then
	// with each change, until ctx or the task ends, or the task is unhealthy. The program is checked only during such a call, of which there may be one at a time.
	// For a task without a health check it returns at once, and does not call f. An error says that this machine could not check, and nothing of the task.
	Health(ctx context.Context, f func(Health)) error
	// Logs calls f with each line, oldest first. It returns f's first error; or nil at the end of the log, which with Follow
	// is the end of the task.
	Logs(ctx context.Context, o LogOptions, f func(Line) error) error
	// Remove kills what still runs and wipes all of the task, logs included. The handle's Wait keeps its answer.
	Remove(ctx context.Context) error
}

// Health is what the checks of a task say.
type Health struct {
	State   HealthState
	Failure string // why the newest check failed, where the task is not healthy: one line that can be printed
}

// HealthState is the state of a task's health. The numbers are those of api.Health.
type HealthState int

const (
	HealthUnchecked HealthState = iota // the task has no health check
	HealthStarting                     // no check has succeeded yet
	HealthHealthy
	HealthUnhealthy // too many checks failed in a row
)

// LogOptions choose lines of a log.
type LogOptions struct {
	Follow bool
	Tail   int64     // the last so many of the lines that exist; negative: all
	Since  time.Time // no lines from before; zero: all
}

// Line is one line of output, without its end. A line longer than warden.LogLineMax comes in several.
type Line struct {
	Time   time.Time // when it was read, UTC
	Stderr bool
	Data   []byte
	End    LineEnd
}

// LineEnd says what stood behind a Line in the task's output. The numbers are those of api.LineEnd.
type LineEnd int

const (
	EndUnknown LineEnd = iota // an older version of Warden, or of an engine, wrote the log; most likely a newline
	EndNewline
	EndNone // the next Line of the same output goes on with this one, or the output has ended
)

// Await waits until done is closed. Errors: that of ctx where it ended first; a task that had ended before is never one.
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
