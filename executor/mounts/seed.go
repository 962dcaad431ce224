package mounts

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
)

// unfinished names the folder that marks an incomplete copy. Each file is first written into this
// folder, and is renamed to its real path when it is complete.
const unfinished = ".warden-copying"

// walksMax bounds the number of attempts that Seed makes.
const walksMax = 4

// Seed copies the files of a folder of the image into the detached mount tree, if tree is an empty
// folder. Docker does so for a share, and for a volume that is a folder of the node. The
// calling thread must be as for Point.
//
// Other programs may use the folder too, so Seed writes with the rights of uid and gid. For a
// strict task, it also drops all capabilities. It replaces no file, and copies no set-uid bit. If
// the user may not change owners, the user owns the copies. Seed completes a copy that was
// interrupted or that another task is making, so that no task starts with only some of the files.
// Errors: CodeInvalid.
func Seed(tree *os.File, image *os.Root, uid, gid int, isStrict bool) (err error) {
	s := seeder{image: image, uid: uid, gid: gid, isStrict: isStrict}
	if err = s.asWriter(func() error { return s.openIfEmpty(tree) }); err != nil || s.folder == nil {
		return nil // A task that cannot list the folder may still use files in it.
	}
	defer s.folder.Close()
	defer syscall.Umask(syscall.Umask(0))
	// Another task may finish first. It then removes the folder of drafts, including this task's
	// draft. The next walk creates the folder again, and copies the files that are still missing.
	for range walksMax {
		s.begun = false
		if err = fs.WalkDir(image.FS(), ".", s.copy); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESTALE) {
			break
		}
	}
	if s.begun && err == nil {
		err = s.asWriter(s.finish)
	}
	if err != nil {
		return warden.Errorf(warden.CodeInvalid, "", "%w; let the task's user write there, or set volume-nocopy", err)
	}
	return nil
}

// seeder copies an image's folder for Seed.
type seeder struct {
	image, folder *os.Root
	uid, gid      int
	begun         bool // the image has files, and the folder unfinished was made or found
	isStrict      bool
}

// asWriter calls f with the rights of the user. The kernel drops the capabilities over files only
// for a user other than root. A host program is root in its namespace, so asWriter itself drops the
// capabilities for a strict task.
func (s *seeder) asWriter(f func() error) error {
	return asUser(s.uid, s.gid, func() error {
		if !s.isStrict {
			return f()
		}
		header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var had [2]unix.CapUserData
		if err := unix.Capget(header, &had[0]); err != nil {
			return err
		}
		none := had
		none[0].Effective, none[1].Effective = 0, 0
		if err := unix.Capset(header, &none[0]); err != nil {
			return err
		}
		return errors.Join(f(), unix.Capset(header, &had[0]))
	})
}

func (s *seeder) openIfEmpty(tree *os.File) error {
	// /proc/self may not exist in the task's /proc, so tree is opened as the working directory.
	if err := tree.Chdir(); err != nil {
		return err
	}
	defer os.Chdir("/")
	dir, err := os.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	// List the folder before looking for the mark of an incomplete copy. In the other order, a copy
	// that begins between the two steps would look complete.
	if _, err := dir.Readdirnames(1); !errors.Is(err, io.EOF) {
		if _, err := os.Lstat(unfinished); err != nil {
			return err
		}
	}
	s.folder, err = os.OpenRoot(".")
	return err
}

// copy copies one entry. It reads with the caller's rights, and writes with those of the user.
func (s *seeder) copy(path string, _ fs.DirEntry, err error) error {
	if err != nil {
		return err
	}
	info, err := s.image.Lstat(path)
	if err != nil {
		return err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return fmt.Errorf("%s has no owner", path)
	}
	var create func() error
	switch mode := info.Mode(); {
	case path == "." && owner.Uid == 0:
		// A target that root owns may be only a mount point that the image lacks, so the volume's
		// folder keeps its owner.
		return nil
	case path == ".":
		create = func() error { return nil }
	case mode.IsDir():
		create = func() error {
			err := s.folder.Mkdir(path, mode.Perm()|0o700)
			if err == nil && mode&fs.ModeSticky != 0 { // Mkdir takes only the permissions.
				_ = s.folder.Chmod(path, mode.Perm()|0o700|fs.ModeSticky) // CIFS has no such bit.
			}
			return err
		}
	case mode&fs.ModeSymlink != 0:
		link, err := s.image.Readlink(path)
		if err != nil {
			return err
		}
		create = func() error { return s.folder.Symlink(link, path) }
	case mode.IsRegular():
		in, err := s.image.Open(path)
		if err != nil {
			return err
		}
		defer in.Close()
		create = func() error { return s.write(path, in, mode.Perm()) }
	default:
		return nil
	}
	return s.asWriter(func() error {
		if !s.begun && path != "." {
			if err := s.folder.Mkdir(unfinished, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
			s.begun = true
		}
		err := create()
		if errors.Is(err, fs.ErrExist) { // Another task was faster.
			return nil
		} else if err == nil {
			_ = s.folder.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
		return err
	})
}

// write creates the file at path atomically. It returns fs.ErrExist if the path is taken. Unlike
// copyFile, it does not take syscall.ForkLock. If it did, a server that stops answering would keep
// this process from starting any program.
func (s *seeder) write(path string, content io.Reader, mode fs.FileMode) error {
	if _, err := s.folder.Lstat(path); err == nil {
		return fs.ErrExist
	}
	draft := unfinished + "/" + rand.Text()
	out, err := s.folder.OpenFile(draft, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err == nil {
		_, err = io.Copy(out, content)
		if err = errors.Join(err, out.Close()); err == nil {
			// NFS cannot rename without replacing. At worst, this replaces another task's equal
			// copy.
			err = s.folder.Rename(draft, path)
		}
	}
	if err != nil {
		_ = s.folder.Remove(draft) // It may not exist.
	}
	return err
}

// finish removes the folder unfinished. The removal can fail while a slower task has a draft open.
// That task then removes the folder later.
func (s *seeder) finish() error {
	err := s.folder.RemoveAll(unfinished)
	if errors.Is(err, syscall.ENOTEMPTY) || errors.Is(err, syscall.EBUSY) {
		return nil
	}
	return err
}
