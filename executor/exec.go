package executor

import (
	"context"
	"io"
)

// Execer is implemented by a Task that can run further commands.
type Execer interface {
	// Exec runs a command beside the task's program, with the program's confinement, user,
	// namespaces, limits, environment and working directory. It returns when the command has ended
	// and its output has been written. If ctx is done first, or the daemon dies, the command and
	// its process group are killed. The end of the task ends the command too.
	//
	// As in a shell, a command that is not found has the exit code 127, and a command that cannot
	// be run has 126; Exit.Error then says why. Errors: CodeConflict if the task has ended;
	// CodeUnsupported if an older version of Warden started the task.
	Exec(ctx context.Context, c Command) (Exit, error)
}

// Command is a command for Execer.Exec.
type Command struct {
	Args    []string
	Env     []string // KEY=VALUE; added to the program's environment
	Workdir string   // "" is the program's working directory

	// Stdin may be nil. Exec does not wait for a Read that is in progress when the command ends.
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Terminal gives the command a controlling terminal of this size, unless it is nil. All output
	// then goes to Stdout. Resize delivers later sizes, and may be nil.
	Terminal *TerminalSize
	Resize   <-chan TerminalSize
}

// TerminalSize is the size of a terminal in characters.
type TerminalSize struct{ Rows, Columns uint16 }
