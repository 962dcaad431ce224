package executor

// The exit codes of a program that cannot start, as in a shell.
const (
	CodeCannotRun = 126
	CodeNotFound  = 127
)

// ProgramError is part of an error of Executor.Start if the task's program does not exist or cannot
// be run. It does not change the error's text, code or hint.
type ProgramError struct {
	Code int // CodeCannotRun or CodeNotFound
	Err  error
}

func (e *ProgramError) Error() string { return e.Err.Error() }
func (e *ProgramError) Unwrap() error { return e.Err }
