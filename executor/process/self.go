package process

import (
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync"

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
	path, err := loadHelper()
	if err != nil {
		logger.Warn("cannot run the helper from memory: tasks start more slowly", "error", err)
	}
	if path != "" {
		return path, nil
	}
	self, err := os.Executable()
	if err != nil {
		return "", warden.Recode(warden.CodeInternal, "finding this program", err)
	}
	return self, nil
}

// loadHelper returns the path of the helper in memory, or "" if the build has embedded none.
var loadHelper = sync.OnceValues(func() (string, error) {
	helper, err := payload.ReadFile("payload/helper")
	if err != nil { // An embedded file can only be missing.
		return "", nil
	}
	return inMemory("warden-task", helper)
})

// A child process runs the helper through an inherited file descriptor, which it must not overwrite
// before the exec. The child overwrites the descriptors 0, 1, 2 and so on with the files that it is
// given. To move those files, package syscall also uses the descriptors just above the highest one
// among them. So the helper's descriptor is not low, and follows a row of descriptors that no other
// file can have.
const (
	keptFrom  = 64 // the lowest descriptor of the row
	keptBelow = 16 // the length of the row; it exceeds the number of files that a child is given
)

// keep duplicates f onto keptBelow+1 consecutive descriptors, and returns the last one.
func keep(f *os.File) (last int, err error) {
	for row := 0; row <= keptBelow; row++ {
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, max(keptFrom, last+1))
		if err != nil || fd != last+1 { // The row starts again.
			closeRow(last, row)
			row = 0
		}
		if err != nil {
			return 0, os.NewSyscallError("fcntl", err)
		}
		last = fd
	}
	return last, nil
}

// closeRow closes n consecutive descriptors, of which last is the highest.
func closeRow(last, n int) {
	for i := range n {
		unix.Close(last - i)
	}
}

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
	kept, err := keep(readable) // The descriptors stay open until the process exits.
	if err != nil {
		return "", err
	}
	if err := f.Close(); err != nil {
		return "", err
	}
	path := fmt.Sprintf("/proc/self/fd/%d", kept)
	if err := (&exec.Cmd{Path: path, Args: []string{"warden", checkVerb}, Dir: "/", Env: []string{}}).Run(); err != nil {
		closeRow(kept, keptBelow+1)
		return "", err
	}
	return path, nil
}
