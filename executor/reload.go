package executor

import "context"

// SignalReload can take the place of a signal in SecretFile.Signal and in RenewIdentity. The
// program then gets no signal, but a run of its reload command is due; see Reloader.
const SignalReload = "reload"

// Reloader is implemented by a Task that can have a reload command.
type Reloader interface {
	// Reload runs the command like Execer.Exec, if a run is due. The command has the form of a
	// health check's test. A run stays due until it succeeds, even across a restart of the daemon.
	// Files can change during the call, and another run is then due. Only one call may be active
	// at a time.
	//
	// The result is zero if the command has succeeded or was not due. An error means that this
	// machine could not find out or record whether a run is due.
	Reload(ctx context.Context, command []string) (ReloadFailure, error)
	// LastReload returns how the last run failed, even a run of an earlier daemon. The output is
	// not kept.
	LastReload(ctx context.Context) ReloadFailure
}

// ReloadFailure describes a failed run of a reload command.
type ReloadFailure struct {
	Reason string // such as "exit code 1"; quotes neither the command nor its output
	Output string // the end of the output, as one printable line
}
