package copier

import (
	"archive/tar"
	"bufio"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// unpacker creates the files of an archive. They belong to this process's user.
type unpacker struct {
	root        string
	replaceKind bool
	// open holds the new folders that lead to the last entry. Each gets its mode and its time when
	// the archive leaves it, because the mode may forbid writing.
	open []*tar.Header
}

// unpack reads the whole archive, and creates its files in the folder root.
func unpack(from io.Reader, root string, replaceKind bool) error {
	if info, err := os.Stat(root); err != nil {
		return err
	} else if !info.IsDir() {
		return fmt.Errorf("%s is not a folder", root)
	}
	from, err := decompressed(bufio.NewReaderSize(from, 32<<10))
	if err != nil {
		return fmt.Errorf("reading the archive: %w", err)
	}
	u, archive := &unpacker{root: root, replaceKind: replaceKind}, tar.NewReader(from)
	for {
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			_, err = io.Copy(io.Discard, from) // This also checks the sum of a compressed archive.
			return errors.Join(err, u.leave(""))
		case err != nil:
			return fmt.Errorf("reading the archive: %w", err)
		case h.Typeflag == tar.TypeXGlobalHeader:
			continue
		}
		if err := u.create(h, archive); err != nil {
			return err
		}
	}
}

func decompressed(from *bufio.Reader) (io.Reader, error) {
	switch magic, _ := from.Peek(10); {
	case strings.HasPrefix(string(magic), "\x1f\x8b\x08"):
		return gzip.NewReader(from)
	case strings.HasPrefix(string(magic), "BZh") && strings.HasSuffix(string(magic), "1AY&SY"):
		return bzip2.NewReader(from), nil
	}
	return from, nil
}

// place returns the path for a name in the archive. An absolute name counts from the root too.
func (u *unpacker) place(name string) (string, error) {
	if !filepath.IsLocal("./" + name) {
		return "", fmt.Errorf("the entry %.200q leads out of %s", name, u.root)
	}
	return filepath.Join(u.root, name), nil
}

// leave completes the open folders that do not lead to path.
func (u *unpacker) leave(path string) error {
	for len(u.open) > 0 {
		last := u.open[len(u.open)-1]
		if strings.HasPrefix(path, last.Name+"/") {
			break
		}
		u.open = u.open[:len(u.open)-1]
		if err := describe(last); err != nil {
			return err
		}
	}
	return nil
}

// create creates the file of one entry. It replaces h.Name with the file's path. An existing
// folder, or a link to one, stays as it is if the entry is a folder.
func (u *unpacker) create(h *tar.Header, content io.Reader) (err error) {
	if h.Name, err = u.place(h.Name); err != nil {
		return err
	}
	if err := errors.Join(u.leave(h.Name), os.MkdirAll(filepath.Dir(h.Name), 0o755)); err != nil {
		return err
	}
	isFolder := h.Typeflag == tar.TypeDir
	if target, err := os.Stat(h.Name); isFolder && err == nil && target.IsDir() {
		return nil
	}
	build, err := u.builder(h, content)
	if err != nil {
		return err
	}
	if old, err := os.Lstat(h.Name); err == nil {
		if h.Name == filepath.Clean(u.root) || old.IsDir() != isFolder && !u.replaceKind {
			return fmt.Errorf("%s exists, and a file and a folder cannot replace each other", h.Name)
		}
		if err := os.RemoveAll(h.Name); err != nil && old.Mode().IsRegular() && h.Typeflag == tar.TypeReg {
			// The file is a mount, or only the file is writable and its folder is not.
			return write(h.Name, os.O_TRUNC, content)
		} else if err != nil {
			return err
		}
	}
	switch err := build(); {
	case err != nil, h.Typeflag == tar.TypeLink, h.Typeflag == tar.TypeSymlink:
		return err
	case isFolder:
		u.open = append(u.open, h)
		return nil
	}
	return describe(h)
}

// builder returns the function that makes the file of an entry, or why there is none.
func (u *unpacker) builder(h *tar.Header, content io.Reader) (build func() error, err error) {
	switch h.Typeflag {
	case tar.TypeDir:
		return func() error { return os.Mkdir(h.Name, 0o700) }, nil
	case tar.TypeReg, tar.TypeGNUSparse:
		return func() error { return write(h.Name, os.O_CREATE|os.O_EXCL, content) }, nil
	case tar.TypeSymlink:
		return func() error { return os.Symlink(h.Linkname, h.Name) }, nil
	case tar.TypeLink:
		first, err := u.place(h.Linkname)
		if first == h.Name {
			err = fmt.Errorf("the entry %s is a hard link to itself", h.Name)
		}
		return func() error { return os.Link(first, h.Name) }, err
	case tar.TypeFifo:
		return func() error { return os.NewSyscallError("mkfifo "+h.Name, unix.Mkfifo(h.Name, 0o600)) }, nil
	}
	return nil, fmt.Errorf("the entry %s is not a file, a folder, a link or a named pipe", h.Name)
}

func write(path string, flags int, content io.Reader) error {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW|flags, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, content); errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the archive ends within %s", path)
	}
	return errors.Join(err, f.Close())
}

// describe gives a new file the mode and the time of its entry.
func describe(h *tar.Header) error {
	return errors.Join(os.Chmod(h.Name, h.FileInfo().Mode()&^fs.ModeType), os.Chtimes(h.Name, h.ModTime, h.ModTime))
}
