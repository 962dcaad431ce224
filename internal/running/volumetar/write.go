//go:build linux

package volumetar

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
)

const (
	// extentsMax keeps the map of a file's holes below specialMax. Further holes are written as
	// zeros, which Unpack turns into holes again.
	extentsMax = specialMax/40 - 2
	// linksBytesMax bounds the memory for files whose other hard links have not been seen yet. Each
	// such file costs its path and linkBytes.
	linksBytesMax = 256 << 20
	linkBytes     = 96
)

// Write writes the folder as an archive, and returns the number of device nodes that it has left
// out. The folder may change meanwhile. A file that vanishes is then left out, and a file keeps the
// size that it had when Write opened it. Errors: CodeTooLarge, and those of the disk and of to.
func Write(to io.Writer, dir string) (devices uint64, err error) {
	w := &writer{to: bufio.NewWriterSize(to, bufferBytes), links: map[inode]link{}, scratch: make([]byte, 64<<10)}
	if err := w.visit(unix.AT_FDCWD, dir+"/.", "."); err != nil {
		return 0, err
	}
	w.to.Write(zeros[:2*blockBytes]) // Flush returns the error.
	return w.devices, w.to.Flush()
}

type writer struct {
	to         *bufio.Writer
	links      map[inode]link
	linksBytes int
	devices    uint64
	scratch    []byte // fits the largest attribute, and the largest list of attributes
}

// inode identifies a file. The time distinguishes it from a later file with the same number.
type inode struct {
	device, number uint64
	changed        unix.Timespec
}

// link is the first path of a file, and the number of its paths that are still to come.
type link struct {
	path string
	left uint64
}

// visit writes the file with the name in the open folder, and all that is below it.
func (w *writer) visit(parent int, name, path string) error {
	// O_PATH opens no device and follows no link. All later steps use this descriptor and not the
	// name, so they reach the file whose type was checked.
	fd, err := unix.Openat(parent, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) && path != "." {
		return nil
	}
	var dir *os.File
	if err == nil {
		dir, err = w.file(fd, path)
		unix.Close(fd)
	}
	if dir != nil {
		defer dir.Close()
	}
	for dir != nil && err == nil {
		var names []string
		names, err = dir.Readdirnames(256)
		if err == io.EOF || errors.Is(err, unix.ENOENT) {
			return nil
		}
		for _, name := range names {
			if err := w.visit(int(dir.Fd()), name, path+"/"+name); err != nil {
				return err
			}
		}
	}
	return warden.Wrap(fmt.Sprintf("archiving %q", warden.Clip(path)), err)
}

// file writes the entry of one file. If the file is a folder, it returns the open folder.
func (w *writer) file(fd int, path string) (dir *os.File, err error) {
	e := &entry{name: path, stat: new(unix.Stat_t)}
	if len(path) > pathMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the path has more than %d bytes", pathMax)
	}
	if err := unix.Fstat(fd, e.stat); err != nil {
		return nil, err
	}
	switch e.stat.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		e.kind, e.name = tar.TypeDir, path+"/"
	case unix.S_IFREG:
		e.kind = tar.TypeReg
	case unix.S_IFIFO:
		e.kind = tar.TypeFifo
	case unix.S_IFLNK:
		n, err := unix.Readlinkat(fd, "", w.scratch)
		if err != nil {
			return nil, err
		}
		e.kind, e.link = tar.TypeSymlink, string(w.scratch[:n])
	case unix.S_IFSOCK: // A program creates its socket again.
		return nil, nil
	default:
		w.devices++
		return nil, nil
	}
	if first := w.firstPath(e); first != "" {
		e.kind, e.link = tar.TypeLink, first
		return nil, w.header(e)
	}
	if w.linksBytes > linksBytesMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the paths of files with several hard links take more than %d MiB",
			linksBytesMax>>20)
	}
	if err := w.addXattrs(e, fd); err != nil {
		return nil, err
	}
	if e.kind != tar.TypeDir && e.kind != tar.TypeReg {
		return nil, w.header(e)
	}
	opened, err := unix.Open(pathOf(fd), unix.O_RDONLY|unix.O_NOATIME|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(opened), "the file")
	if e.kind == tar.TypeDir {
		return f, w.header(e)
	}
	defer f.Close()
	return nil, w.content(e, f)
}

// firstPath returns the path under which the archive already has the file, or "".
func (w *writer) firstPath(e *entry) string {
	if e.kind == tar.TypeDir || e.stat.Nlink < 2 {
		return ""
	}
	id := inode{uint64(e.stat.Dev), e.stat.Ino, e.stat.Ctim}
	first, seen := w.links[id]
	switch {
	case !seen:
		w.links[id] = link{e.name, uint64(e.stat.Nlink) - 1}
		w.linksBytes += len(e.name) + linkBytes
	case first.left == 1:
		delete(w.links, id)
		w.linksBytes -= len(first.path) + linkBytes
	default:
		w.links[id] = link{first.path, first.left - 1}
	}
	return first.path
}

func (w *writer) addXattrs(e *entry, fd int) error {
	// The kernel allocates as much as it is offered, so ask for the size first.
	n, err := unix.Listxattr(pathOf(fd), nil)
	if n > 0 {
		n, err = unix.Listxattr(pathOf(fd), w.scratch)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	} else if err != nil {
		return err
	}
	for name := range strings.SplitSeq(string(w.scratch[:n]), "\x00") {
		if !kept(name) || len(e.records) > specialMax { // encode refuses too many records
			continue
		}
		if n, err := unix.Getxattr(pathOf(fd), name, w.scratch); err == nil {
			e.add(xattrPrefix+escapeXattr.Replace(name), string(w.scratch[:n]))
		} else if !errors.Is(err, unix.ENODATA) {
			return err
		}
	}
	return nil
}

func (w *writer) header(e *entry) error {
	encoded, err := e.encode()
	if err == nil {
		_, err = w.to.Write(encoded)
	}
	return err
}

// content writes a regular file with its header.
func (w *writer) content(e *entry, f *os.File) error {
	size := e.stat.Size
	extents, err := extentsOf(f, size)
	if err != nil {
		return err
	}
	for _, x := range extents {
		e.size += x.length
	}
	var holes []byte
	if e.size < size {
		// The empty extent at the end makes GNU tar extend the file.
		holes = fmt.Appendf(nil, "%d\n", len(extents)+1)
		for _, x := range append(extents, extent{size, 0}) {
			holes = fmt.Appendf(holes, "%d\n%d\n", x.offset, x.length)
		}
		holes = append(holes, padding(int64(len(holes)))...)
		e.add("GNU.sparse.major", "1")
		e.add("GNU.sparse.minor", "0")
		e.add("GNU.sparse.name", e.name)
		e.add("GNU.sparse.realsize", strconv.FormatInt(size, 10))
		e.name, e.size = "./GNUSparseFile.0/data", e.size+int64(len(holes))
	}
	if err := w.header(e); err != nil {
		return err
	}
	w.to.Write(holes) // The next write returns the error.
	for _, x := range extents {
		n, err := w.to.ReadFrom(io.NewSectionReader(f, x.offset, x.length))
		// The file has shrunk.
		for left := x.length - n; left > 0 && err == nil; left -= bufferBytes {
			_, err = w.to.Write(zeros[:min(left, bufferBytes)])
		}
		if err != nil {
			return err
		}
	}
	_, err = w.to.Write(padding(e.size))
	return err
}

// extentsOf returns the parts of the file's first size bytes that are not holes.
func extentsOf(f *os.File, size int64) (extents []extent, err error) {
	for at := int64(0); at < size; {
		if len(extents) == extentsMax-1 {
			return append(extents, extent{at, size - at}), nil
		}
		start, err := f.Seek(at, unix.SEEK_DATA)
		var end int64
		if err == nil {
			end, err = f.Seek(start, unix.SEEK_HOLE)
		}
		if errors.Is(err, unix.ENXIO) || start >= size { // The rest is a hole.
			break
		} else if err != nil {
			return nil, err
		}
		// GNU tar expects whole blocks, except at the end of the file.
		end = max(end, start+1)
		at = min(size, end+int64(len(padding(end))))
		extents = append(extents, extent{start, at - start})
	}
	return extents, nil
}
