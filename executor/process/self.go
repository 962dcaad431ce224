package process

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"warden"
)

// payload holds the helper binary, if the build has embedded one.
//
//go:embed payload
var payload embed.FS

// checkVerb is the argument that makes the helper exit successfully at once, to prove that it can
// run.
const checkVerb = "internal-check"

// Self returns the path of the binary that supervisors and inits run, to be passed to New. Normally
// that binary is the embedded helper, which Self copies to a sealed in-memory file. The path is
// valid as long as this process lives.
//
// If no helper is embedded or this machine cannot run programs from memory, Self returns the path
// of this binary. That is slower, because the daemon's libraries take about 5 ms to initialize,
// twice for each task. Errors: CodeInternal.
func Self(logger *slog.Logger) (string, error) {
	helper, err := payload.ReadFile("payload/helper")
	if err == nil {
		path, merr := inMemory("warden-task", helper)
		if merr == nil {
			return path, nil
		}
		logger.Warn("cannot run the helper from memory: tasks start more slowly", "error", merr)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", warden.Recode(warden.CodeInternal, "reading the helper", err)
	}
	self, err := os.Executable()
	if err != nil {
		return "", warden.Recode(warden.CodeInternal, "finding this program", err)
	}
	return self, nil
}

// keptFrom is the lowest file descriptor that the helper's file may have. A child process gets its
// extra files as descriptors 3, 4 and so on, which would overwrite a low descriptor before the
// exec.
const keptFrom = 64

// inMemory writes content to a sealed, executable in-memory file, checks that the file runs, and
// returns its path.
func inMemory(name string, content []byte) (string, error) {
	const flags = unix.MFD_CLOEXEC | unix.MFD_ALLOW_SEALING
	fd, err := unix.MemfdCreate(name, flags|unix.MFD_EXEC)
	if errors.Is(err, unix.EINVAL) { // kernels before 6.3 do not know MFD_EXEC
		fd, err = unix.MemfdCreate(name, flags)
	}
	if err != nil {
		return "", os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close() // a file that is open for writing cannot be executed
	if _, err := f.Write(content); err != nil {
		return "", err
	}
	if err := f.Chmod(0o555); err != nil { // tasks execute the file with their own uids
		return "", err
	}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_SEAL|unix.F_SEAL_SHRINK|unix.F_SEAL_GROW|unix.F_SEAL_WRITE); err != nil {
		return "", os.NewSyscallError("fcntl", err)
	}
	readable, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	if err != nil {
		return "", err
	}
	defer readable.Close()
	// This descriptor stays open until the process exits.
	kept, err := unix.FcntlInt(readable.Fd(), unix.F_DUPFD_CLOEXEC, keptFrom)
	if err != nil {
		return "", os.NewSyscallError("fcntl", err)
	}
	if err := f.Close(); err != nil {
		return "", err
	}
	path := fmt.Sprintf("/proc/self/fd/%d", kept)
	if err := (&exec.Cmd{Path: path, Args: []string{"warden", checkVerb}, Dir: "/", Env: []string{}}).Run(); err != nil {
		unix.Close(kept)
		return "", err
	}
	return path, nil
}
