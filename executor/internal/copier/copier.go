// Package copier is the program that copies files out of a task and into it. The task's runner
// starts it like an operator's command, from the runner's own binary.
//
// The kernel confines the copier: it has the root, mounts, user, capabilities and limits of the
// task's program, and no descriptor but its standard streams. No link and no entry of an archive
// can lead it out of the task, so the package does not check for escapes. It loads nothing from the
// image. Its memory does not depend on the size of the files.
package copier

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Verb is the first argument that makes this binary run as a copier. A mode and a path follow.
const Verb = "internal-copy"

// The modes. executor.Copy describes the input and the output.
const (
	Stat    = "stat"
	Pack    = "pack"
	Unpack  = "unpack"
	Replace = "replace" // like Unpack, but a file may replace a folder, and a folder a file
)

// The exit codes of a copier that has failed. Its standard error says why.
const (
	ExitMissing = 10 // the path does not exist
	ExitFailed  = 11
)

// Main runs a copier with the arguments after Verb, and returns its exit code.
func Main(args []string) int {
	if len(args) != 2 {
		return ExitFailed
	}
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // The daemon trusts no output anyway.
	mode, path := args[0], args[1]
	_, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		fmt.Fprint(os.Stderr, err)
		return ExitMissing
	case err != nil:
	case mode == Stat, mode == Pack:
		err = pack(os.Stdout, path, mode == Pack)
	case mode == Unpack, mode == Replace:
		err = unpack(os.Stdin, path, mode == Replace)
	default:
		err = fmt.Errorf("unknown mode %q", mode)
	}
	if err != nil {
		fmt.Fprint(os.Stderr, err)
		return ExitFailed
	}
	return 0
}
