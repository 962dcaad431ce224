package mounts

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Owner maps the uid and gid of a file in the image to the uid and gid of its copy.
type Owner func(uid, gid int) (int, int)

// fill copies a directory of the image into a volume, including the owner, mode and modification
// time of the directory itself. It can resume a copy that was interrupted. Symlinks never lead it
// out of either directory, and it skips sockets, devices and pipes. If lasts is true, fill syncs
// the data to disk, because no task would fill the volume again after a power loss.
func fill(volume, image *os.Root, owner Owner, lasts bool) error {
	type inode struct{ dev, ino uint64 }
	links := map[inode]string{}
	files := 0
	err := fs.WalkDir(image.FS(), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := image.Lstat(path)
		if err != nil {
			return err
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		if !ok {
			return errors.New("the file system does not report file owners")
		}
		first := links[inode{uint64(st.Dev), st.Ino}]
		switch mode := info.Mode(); {
		case mode.IsDir():
			if err = volume.Mkdir(path, 0o700); errors.Is(err, fs.ErrExist) {
				err = nil
			}
		case mode&fs.ModeSymlink != 0:
			var target string
			if target, err = image.Readlink(path); err == nil {
				err = volume.Symlink(target, path)
			}
			if errors.Is(err, fs.ErrExist) {
				err = nil
			}
		case first != "":
			if err = volume.Link(first, path); errors.Is(err, fs.ErrExist) {
				err = nil
			}
			return err
		case mode.IsRegular():
			files++
			if err = copyFile(volume, image, path, info, lasts && files <= syncedMax); st.Nlink > 1 {
				links[inode{uint64(st.Dev), st.Ino}] = path
			}
		default:
			return nil
		}
		if err != nil {
			return err
		}
		uid, gid := owner(int(st.Uid), int(st.Gid))
		// EINVAL means that the owner is not mapped in the task's user namespace, and EOVERFLOW
		// that it is not mapped in the volume's mount. The copy then stays owned by the task.
		if err := volume.Lchown(path, uid, gid); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EOVERFLOW) {
			return err
		}
		if info.Mode()&fs.ModeSymlink != 0 {
			return nil
		}
		if err := volume.Chmod(path, info.Mode()&(fs.ModePerm|fs.ModeSetuid|fs.ModeSetgid|fs.ModeSticky)); err != nil {
			return err
		}
		return volume.Chtimes(path, info.ModTime(), info.ModTime())
	})
	if err != nil || !lasts || files <= syncedMax {
		return err
	}
	dir, err := volume.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd())))
}

// syncedMax is the number of files that fill syncs one by one. With more files, syncing the whole
// file system is faster.
const syncedMax = 100

// programMax is the size in bytes above which copyFile treats an executable file as data. Copying
// a program delays the starts of other tasks, and this size bounds the delay.
const programMax = 256 << 20

func copyFile(volume, image *os.Root, path string, info fs.FileInfo, sync bool) error {
	in, err := image.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	if info.Mode()&0o111 != 0 && info.Size() <= programMax {
		// A child that was forked meanwhile would keep the copy open for writing until its exec, so
		// the task could not run it.
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	out, err := volume.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(out, in); err == nil && sync {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}

// give makes uid and gid the owner of every file in the volume.
func give(volume *os.Root, uid, gid int) error {
	return fs.WalkDir(volume.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return volume.Lchown(path, uid, gid)
	})
}
