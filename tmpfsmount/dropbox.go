package tmpfsmount

import (
	"errors"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/sensitive"
)

// Dropbox is a mount of a tmpfs to which every user of one task can write. Whoever holds Mount open
// can read the files after the task's mount namespace has gone. The caller must close Mount.
//
// A Dropbox has the limits of a Folder. They are far above what Read accepts, so a program that
// writes too much is refused as a whole, and never has a file cut short without notice.
type Dropbox struct{ Mount *os.File }

// NewDropbox returns a new, empty and detached tmpfs. Errors: those of Build.
func NewDropbox() (Dropbox, error) {
	const op = "building a detached tmpfs"
	mount, err := create(folderBytes, folderInodes, Plan{}.attributes())
	if err != nil {
		return Dropbox{}, fail(op, err)
	}
	if err := unix.Fchmodat(int(mount.Fd()), ".", 0o777, 0); err != nil {
		mount.Close()
		return Dropbox{}, fail(op, err)
	}
	return Dropbox{mount}, nil
}

// Read returns the contents of all files by name. The caller must wipe them. Each entry must be a
// regular file that has one of the names and from 1 to warden.SecretBytesMax bytes, and all files
// together may have warden.MadeBytesMax bytes. No error contains a part of a file.
//
// An empty warden.ProblemFile counts as missing. If names has only that file, Read ignores all
// other entries. Errors: CodeInvalid, CodeTooLarge, CodeInternal.
func (d Dropbox) Read(names []string) (_ map[string]sensitive.Bytes, err error) {
	const op = "listing the files"
	fd, err := unix.Openat(int(d.Mount.Fd()), ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fail(op, err)
	}
	dir := os.NewFile(uintptr(fd), "dropbox")
	defer dir.Close()
	found, err := dir.Readdirnames(0)
	if err != nil {
		return nil, fail(op, err)
	}
	slices.Sort(found)
	// A task that has failed may have left anything beside its report.
	if slices.Equal(names, []string{warden.ProblemFile}) {
		found = slices.DeleteFunc(found, func(name string) bool { return name != warden.ProblemFile })
	}
	values, total := map[string]sensitive.Bytes{}, int64(0)
	defer func() {
		for _, value := range values {
			if err != nil {
				value.Wipe()
			}
		}
	}()
	for _, name := range found {
		var st unix.Stat_t
		if err := unix.Fstatat(fd, name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return nil, fail(op, err)
		}
		if name == warden.ProblemFile && st.Size == 0 { // A shell's `2>` creates it in any case.
			continue
		}
		total += st.Size
		if err := checkDropped(name, st, names, total); err != nil {
			return nil, err
		}
		if values[name], err = readDropped(fd, name, st.Size); err != nil {
			return nil, fail("reading "+name, err)
		}
	}
	return values, nil
}

// checkDropped applies the rules of Read to one entry. total is the size of the files so far.
func checkDropped(name string, st unix.Stat_t, names []string, total int64) error {
	refuse := func(code warden.Code, format string, args ...any) error {
		return warden.Errorf(code, "", "%q "+format, append([]any{warden.Clip(name)}, args...)...)
	}
	switch kind := st.Mode & unix.S_IFMT; {
	case kind == unix.S_IFLNK:
		return refuse(warden.CodeInvalid, "is a symbolic link, and only regular files are accepted")
	case kind == unix.S_IFDIR:
		return refuse(warden.CodeInvalid, "is a folder, and only regular files are accepted")
	case kind != unix.S_IFREG:
		return refuse(warden.CodeInvalid, "is a pipe, a socket or a device, and only regular files are accepted")
	case !slices.Contains(names, name):
		return refuse(warden.CodeInvalid, "is not a secret that the job declares with --makes")
	case st.Size == 0:
		return refuse(warden.CodeInvalid, "is empty; to keep the present value, write no file")
	case st.Size > warden.SecretBytesMax:
		return refuse(warden.CodeTooLarge, "has %d bytes; the limit is %d", st.Size, warden.SecretBytesMax)
	case total > warden.MadeBytesMax:
		return refuse(warden.CodeTooLarge, "brings the files to %d bytes together; the limit is %d", total, warden.MadeBytesMax)
	}
	return nil
}

// readDropped reads a regular file of that size. A process that has outlived the task may still
// replace the file with a link or a pipe. The call therefore follows no link, and never blocks.
func readDropped(dir int, name string, size int64) (sensitive.Bytes, error) {
	fd, err := unix.Openat2(dir, name, &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_XDEV})
	if err != nil {
		return sensitive.Bytes{}, err
	}
	file := os.NewFile(uintptr(fd), name)
	defer file.Close()
	data := make([]byte, size)
	// A read at an offset fails on a pipe.
	if _, err := file.ReadAt(data, 0); err != nil {
		clear(data)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return sensitive.Bytes{}, err
	}
	return sensitive.New(data), nil
}
