// Package durable writes files so that a crash or power loss leaves either the old content or the
// new, never a mixture. It also reads files that hold keys, and refuses them if other users have
// access.
//
// It does not lock files, because one daemon owns a state directory. It does not erase old content,
// which stays in the file system's free blocks. It does not interpret the data that it writes.
//
// Invariants:
//   - A file appears under its name only when it is complete and synced.
//   - A file gets the requested mode, whatever the umask.
//   - No secret is ever in a file that other users can open, not even in a temporary file.
//   - The next write of the same name removes a temporary file that a crash has left.
//
// On Windows, an access control list takes the place of the mode. A private file admits only its
// user, the system and the administrators.
//
// It trusts the kernel and the file system to keep the data that fsync has acknowledged (rename(2),
// fsync(2)). A write that returns an error may still have taken effect, because syncing the
// directory can fail after the rename.
package durable

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"warden"
	"warden/internal/shellword"
)

// writing is held during each WriteFile, so that one call does not remove the temporary file of
// another. It also guards fault.
var writing sync.Mutex

// WriteFile atomically replaces the file at path with data. It creates a private temporary file in
// the same directory, sets the exact mode, writes and syncs the file, renames it to path, and syncs
// the directory. mode may have only permission bits. The directory must exist. A symlink at path is
// replaced, not followed. WriteFile is safe for concurrent use within one process; the last call
// wins.
//
// After an error, path holds either the old content or the new.
func WriteFile(path string, data []byte, mode os.FileMode) error {
	writing.Lock()
	defer writing.Unlock()
	return explainFull(path, writeFile(path, func(f *os.File) error { _, err := f.Write(data); return err }, mode, crash))
}

// WriteStream is like WriteFile for a private file whose content fill writes. If fill fails, path
// keeps its old content, and WriteStream returns the error of fill. WriteStream takes no
// lock, so a slow file holds up no other file. Of two concurrent calls for one path, one may fail.
func WriteStream(path string, fill func(io.Writer) error) error {
	var failure error
	err := writeFile(path, func(f *os.File) error { failure = fill(&syncing{file: f}); return failure }, 0o600, func(string) error { return nil })
	return explainFull(path, cmp.Or(failure, err))
}

// WriteNew writes a private file that must not exist yet, and syncs it. Errors: CodeInvalid if the
// file cannot be created; CodeInternal if a later step fails, which removes the file.
func WriteNew(op, path string, data []byte) error {
	f, err := CreatePrivate(path)
	if err != nil {
		return warden.Recode(warden.CodeInvalid, op, err)
	}
	_, err = f.Write(data)
	if err = cmp.Or(err, f.Sync(), f.Close(), SyncDir(filepath.Dir(path))); err != nil {
		os.Remove(path)
	}
	return warden.Recode(warden.CodeInternal, op, err)
}

// syncEvery bounds the bytes of a stream that wait for the disk. One large sync at the end would
// hold up the syncs of other files on that disk, such as the raft log.
const syncEvery = 1 << 20

// syncing writes to a file, and syncs the file after every syncEvery bytes.
type syncing struct {
	file    *os.File
	waiting int
}

func (s *syncing) Write(p []byte) (int, error) {
	n, err := s.file.Write(p)
	if s.waiting += n; err == nil && s.waiting >= syncEvery {
		s.waiting, err = 0, s.file.Sync()
	}
	return n, err
}

// IsFull reports whether the kernel refused a write because a disk or a quota has no room.
func IsFull(err error) bool { return isFull(err) }

func explainFull(path string, err error) error {
	if IsFull(err) {
		err = warden.Hint(err, "free space on the file system of "+filepath.Dir(path)+", then try again")
	}
	return err
}

func writeFile(path string, fill func(*os.File) error, mode os.FileMode, crash func(point string) error) (err error) {
	op := "writing " + path
	if mode&^fs.ModePerm != 0 {
		return warden.Errorf(warden.CodeInternal, op, "mode %v has more than permission bits", mode)
	}
	dir, prefix := filepath.Dir(path), tempPrefix(path)
	if err := sweep(dir, prefix); err != nil {
		return fail(op, err)
	}
	var random [8]byte
	rand.Read(random[:])
	temp := filepath.Join(dir, prefix+hex.EncodeToString(random[:]))

	var f *os.File
	crashed := false
	defer func() {
		if f != nil {
			f.Close()
		}
		if err != nil && !crashed {
			os.Remove(temp)
		}
	}()
	for _, s := range []struct {
		name string
		do   func() error
	}{
		{"create", func() error {
			f, err = CreatePrivate(temp)
			return err
		}},
		{"chmod", func() error { return f.Chmod(mode) }}, // the umask may have cleared bits
		{"write", func() error { return fill(f) }},
		{"sync", func() error { return f.Sync() }},
		{"rename", func() error { return rename(temp, path) }},
		{"sync directory", func() error { return SyncDir(dir) }},
	} {
		if err := crash("before " + s.name); err != nil {
			crashed = true
			return fail(op, err)
		}
		if err := s.do(); err != nil {
			return fail(op, err)
		}
		if err := crash("after " + s.name); err != nil {
			crashed = true
			return fail(op, err)
		}
	}
	return nil
}

// tempPrefix returns the name prefix of the temporary files for path.
func tempPrefix(path string) string { return "." + filepath.Base(path) + ".tmp-" }

// sweep removes the temporary files that a crash left in dir. They may hold the plaintext of keys
// that have since been sealed.
func sweep(dir, prefix string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			if err := os.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// ReadPrivate returns the content of a file that only its owner can open.
//
// It also syncs the file's directory. A process that was killed in WriteFile between the rename and
// the sync leaves a file that a power loss could still undo, and the caller must not come to depend
// on such a file.
//
// Errors: CodePermissions if the mode is wider than 0600, the owner is neither root nor this
// process's user, or path is a symlink or not a regular file; CodeTooLarge above max bytes;
// CodeNotFound, which matches fs.ErrNotExist; CodeConflict if the file grows while it is read.
func ReadPrivate(path string, max int64) ([]byte, error) {
	op := "reading " + path
	f, err := openNoFollow(path)
	if errors.Is(err, syscall.ELOOP) {
		return nil, warden.Hint(warden.Errorf(warden.CodePermissions, op, "it is a symlink"), "put the file itself at "+path)
	}
	if err != nil {
		return nil, fail(op, err)
	}
	defer f.Close()
	if err := SyncDir(filepath.Dir(path)); err != nil {
		return nil, fail(op, err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, fail(op, err)
	}
	if !info.Mode().IsRegular() {
		return nil, warden.Errorf(warden.CodePermissions, op, "it is not a regular file")
	}
	if err := checkPrivate(op, path, info); err != nil {
		return nil, err
	}
	if info.Size() > max {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", info.Size(), max)
	}
	// Allocate once, because growing a buffer would leave copies of keys in memory.
	data := make([]byte, info.Size()+1)
	switch n, err := io.ReadFull(f, data); {
	case err == nil:
		return nil, warden.Errorf(warden.CodeConflict, op, "the file grew while it was read")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return data[:n:n], nil
	default:
		return nil, fail(op, err)
	}
}

// MkdirPrivate creates the directory path and any missing parents with mode 0700, whatever the
// umask, and syncs its parent. It accepts an existing directory that is equally private. It syncs
// the parent in that case too, because the creator may have been killed before doing so. A new
// disk that is mounted at path gets mode 0700 too.
//
// Errors: CodePermissions if the mode is wider than 0700, the owner is neither root nor this
// process's user, or path is a symlink or not a directory.
func MkdirPrivate(path string) error {
	op := "creating directory " + path
	parent := filepath.Dir(path)
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err := MkdirPrivate(parent); err != nil {
			return err
		}
	}
	switch err := mkdir(path); {
	case err == nil:
		if err := os.Chmod(path, 0o700); err != nil { // the umask may have cleared bits
			return fail(op, err)
		}
	case !errors.Is(err, fs.ErrExist):
		return fail(op, err)
	}
	if err := SyncDir(parent); err != nil {
		return fail(op, err)
	}
	ProtectNewDisk(path)
	info, err := os.Lstat(path)
	if err != nil {
		return fail(op, err)
	}
	if !info.IsDir() {
		return warden.Hint(warden.Errorf(warden.CodePermissions, op, "it exists and is not a directory"), "name the directory itself, not a symlink or file")
	}
	return checkPrivate(op, path, info)
}

// AbsPrivateDir creates a directory with mode 0700, and returns its absolute path. Unlike
// MkdirPrivate, it follows a symlink, syncs nothing, and does not check the owner. Errors:
// CodePermissions if the mode is wider; CodeInternal.
func AbsPrivateDir(op, path string) (string, error) {
	dir, err := filepath.Abs(path)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return "", warden.Recode(warden.CodeInternal, op, err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm()&0o077 != 0 {
		return "", warden.Hint(warden.Errorf(warden.CodePermissions, op, "other users can open %s", dir), "chmod 700 "+shellword.Quote(dir))
	}
	return dir, nil
}

// RemoveAll removes path and everything below it, and syncs its parent directory. A missing path is
// not an error.
func RemoveAll(path string) error {
	op := "removing " + path
	if err := os.RemoveAll(path); err != nil {
		return fail(op, err)
	}
	if err := SyncDir(filepath.Dir(path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fail(op, err)
	}
	return nil
}

// RemoveFile removes a file that WriteFile wrote, with the temporary files that a crash left of it.
func RemoveFile(path string) error {
	if err := sweep(filepath.Dir(path), tempPrefix(path)); err != nil {
		return fail("removing "+path, err)
	}
	return RemoveAll(path)
}

// fail adds a code to a file system error. An error that already has a code keeps it.
func fail(op string, err error) error {
	if _, ok := errors.AsType[*warden.Error](err); ok {
		return warden.Wrap(op, err)
	}
	return recode(warden.CodeInternal, op, err)
}

// InputError adds CodeNotFound, CodePermissions or CodeInvalid to an error about a user's file.
func InputError(op string, err error) error { return recode(warden.CodeInvalid, op, err) }

func recode(code warden.Code, op string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		code = warden.CodeNotFound
	case errors.Is(err, fs.ErrPermission):
		code = warden.CodePermissions
	}
	return warden.Recode(code, op, err)
}
