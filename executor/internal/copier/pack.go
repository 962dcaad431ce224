package copier

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pack writes the line that describes path, and then the archive if whole is set.
func pack(to io.Writer, path string, whole bool) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	stat := struct {
		Size       int64       `json:"size"`
		Mode       fs.FileMode `json:"mode"`
		Mtime      time.Time   `json:"mtime"`
		LinkTarget string      `json:"linkTarget"`
	}{Size: info.Size(), Mode: info.Mode(), Mtime: info.ModTime()}
	if info.Mode()&fs.ModeSymlink != 0 {
		stat.LinkTarget = resolve(path)
	}
	buffer := bufio.NewWriterSize(to, 32<<10)
	if err := json.NewEncoder(buffer).Encode(stat); err != nil {
		return err
	}
	if whole {
		if info.Mode()&(fs.ModeDevice|fs.ModeSocket) != 0 {
			return fmt.Errorf("%s is a device or a socket", path)
		}
		archive := tar.NewWriter(buffer)
		if err := add(archive, path, strings.TrimSuffix(filepath.Base(path), "/")); err != nil {
			return err
		}
		if err := archive.Close(); err != nil {
			return err
		}
	}
	return buffer.Flush()
}

// resolve returns the absolute path to which a link leads, even if no file is there.
func resolve(link string) string {
	if target, err := filepath.EvalSymlinks(link); err == nil {
		return target
	}
	target, _ := os.Readlink(link)
	if filepath.IsAbs(target) {
		return target
	}
	return filepath.Join(filepath.Dir(link), target)
}

// add writes the file at path under the name, and all that is below it. It follows no link, and
// leaves out devices, sockets and files that have vanished. Hard links become separate files.
func add(archive *tar.Writer, path, name string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	stat := info.Sys().(*syscall.Stat_t)
	h := &tar.Header{Name: name, Mode: int64(stat.Mode & 0o7777), Uid: int(stat.Uid), Gid: int(stat.Gid),
		ModTime: info.ModTime().Truncate(time.Second)}
	switch info.Mode().Type() {
	case fs.ModeSymlink:
		if h.Linkname, err = os.Readlink(path); err != nil {
			return err
		}
		h.Typeflag = tar.TypeSymlink
		return archive.WriteHeader(h)
	case fs.ModeNamedPipe:
		h.Typeflag = tar.TypeFifo
		return archive.WriteHeader(h)
	case fs.ModeDir:
		h.Typeflag, h.Name = tar.TypeDir, name+"/"
	case 0:
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
	default:
		return nil
	}
	// O_NONBLOCK keeps the open from blocking if a named pipe has just replaced the file.
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	if err := archive.WriteHeader(h); err != nil {
		return err
	}
	if info.IsDir() {
		return addContent(archive, f, name)
	}
	if _, err = io.CopyN(archive, f, h.Size); errors.Is(err, io.EOF) {
		err = fmt.Errorf("%s has shrunk during the copy", path)
	}
	return err
}

// addContent writes the files in a folder, except in file systems such as /proc and /sys.
func addContent(archive *tar.Writer, folder *os.File, name string) error {
	var system unix.Statfs_t
	if unix.Fstatfs(int(folder.Fd()), &system) == nil && (system.Type == unix.PROC_SUPER_MAGIC || system.Type == unix.SYSFS_MAGIC) {
		return nil
	}
	for {
		names, err := folder.Readdirnames(256)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for _, child := range names {
			if err := add(archive, filepath.Join(folder.Name(), child), name+"/"+child); err != nil {
				return err
			}
		}
	}
}
