package executor

import (
	"context"
	"io"
)

// Attacher is implemented by a Task to whose program clients can connect.
type Attacher interface {
	// Attach connects s to the program, and returns once the connection is in place. From then on,
	// s gets each byte of output unchanged and without waiting for the end of a line. The log gets
	// the output too. Several clients may be attached at once. A slow client slows the program
	// down, and loses nothing.
	//
	// done receives one value, after which s is not written to: nil when the program has ended and
	// all its output has been written, or the reason why the connection ended earlier. The end of
	// ctx or of the daemon detaches the client and leaves the program running. Errors: CodeConflict
	// if the task has ended; CodeUnsupported if an older version of Warden started the task.
	Attach(ctx context.Context, s Streams) (done <-chan error, err error)
}

// Streams are the input and output of an attached client.
type Streams struct {
	// Stdin may be nil. It is read only if the task's taskspec.Container.Stdin is set. Attach does
	// not wait for a Read that is in progress when the connection ends.
	Stdin io.Reader
	// If the task has a terminal, all output goes to Stdout.
	Stdout, Stderr io.Writer

	// Terminal sets the size of the task's terminal, and Resize delivers later sizes. Both may be
	// nil, and have no effect on a task without a terminal.
	Terminal *TerminalSize
	Resize   <-chan TerminalSize
}

// Signaller is implemented by a Task whose program can receive signals.
type Signaller interface {
	// Signal sends the program a signal, such as "SIGHUP", and does not wait for its effect.
	// SIGKILL ends all processes of the task. Errors: CodeInvalid for an unknown name; CodeConflict
	// if the task has ended.
	Signal(ctx context.Context, name string) error
}

// Exposer is implemented by a Task that knows which ports its image declares.
type Exposer interface {
	// Exposed returns the image's ports in the form "80/tcp", sorted. It also works for an adopted
	// task.
	Exposed(ctx context.Context) ([]string, error)
}

// ImageCommander is implemented by a Task that knows the command of its image.
type ImageCommander interface {
	// ImageCommand returns the words at the start of the command line that the image has supplied.
	// It returns nil for an adopted task.
	ImageCommand() []string
}
