package executor

import "warden/internal/sensitive"

// Maker is implemented by a Task that can have Spec.Makes. Only the daemon that has started the
// task holds its warden.NextDir, because the folder has no path on the host.
type Maker interface {
	// TakeNext returns the files that the ended task has left in warden.NextDir, by name, and
	// releases the folder. The caller must wipe the values. Errors: CodeInvalid or CodeTooLarge if
	// an entry breaks a rule of tmpfsmount.Dropbox.Read; CodeNotFound if this daemon does not hold
	// the folder.
	TakeNext(names []string) (map[string]sensitive.Bytes, error)
	// DropNext releases the folder without reading it, if this daemon holds it. Task.Remove does
	// that too.
	DropNext()
	// LostNext reports whether an earlier daemon has given the task a folder, and has ended before
	// TakeNext succeeded.
	LostNext() bool
}
