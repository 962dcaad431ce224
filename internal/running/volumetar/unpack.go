//go:build linux

package volumetar

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
)

// pageBytes is the size of the smallest hole that Unpack makes.
const pageBytes = 4096

// Unpack reads the whole archive, and creates its files in dir. That folder must be empty, and no
// other process may change it. Of two entries with one path, the later one counts. After an error,
// dir has a part of the files.
//
// old is the folder that dir will replace, or "". If the archive has no entry for the root, dir
// gets the owner, the mode and the ACLs of old.
//
// Errors: CodeCorrupt if the archive is cut, empty or malformed; CodeInvalid for a device node, and
// for a path or a hard link that leaves dir or leads through a symbolic link; CodeTooLarge past
// pathMax or aclsMax, and before the disk runs short if disk.Spare is set or the archive is
// compressed; those of the disk, of ctx and of from.
func Unpack(ctx context.Context, dir, old string, from io.Reader, disk Disk) (*api.ArchiveFindings, error) {
	owner, err := newRootOwner(old)
	if err != nil {
		return nil, err
	}
	from, compressed, err := Decompress(from)
	if err != nil {
		return nil, err
	}
	disk.Spare = disk.Spare || compressed
	room, err := newRoom(dir, disk)
	if err != nil {
		return nil, err
	}
	root, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	u := &unpacker{open: []folder{{fd: root, path: "."}}, buffer: make([]byte, bufferBytes), room: room}
	defer func() {
		for _, f := range u.open {
			unix.Close(f.fd)
		}
	}()
	var s Survey
	err = s.walk(ctx, from, func(h *tar.Header, data content) error {
		owner.see(h)
		return u.create(ctx, h, data)
	})
	if err == nil && !s.HasRoot {
		err = owner.give(&u.open[0])
	}
	if err != nil {
		return nil, err
	}
	s.Findings.MissingUid = owner.missing()
	return &s.Findings, u.leave(0)
}

type unpacker struct {
	open   []folder // the root, and the folders from there to the last entry
	acls   int      // the bytes of their default ACLs
	buffer []byte
	room   *room
}

// folder is an open folder. It gets its time and its default ACL when it is left, because new
// files would change the time and inherit the ACL.
type folder struct {
	fd    int
	path  string
	times []unix.Timespec // nil if the archive has no entry for the folder
	acl   string
}

// openFolder opens a folder below parent, and follows no link.
func openFolder(parent int, name string) (int, error) {
	fd, err := unix.Openat2(parent, name,
		&unix.OpenHow{Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS})
	if errors.Is(err, unix.ELOOP) {
		return fd, warden.Errorf(warden.CodeInvalid, "", "the path %q includes a symbolic link, which could lead out of the volume",
			warden.Clip(name))
	}
	return fd, err
}

// enter makes the folder with the clean path the last open one. It creates missing folders for the
// owner of the entry h.
func (u *unpacker) enter(dir string, h *tar.Header) (*folder, error) {
	depth := len(u.open)
	for depth > 1 && dir != u.open[depth-1].path && !strings.HasPrefix(dir, u.open[depth-1].path+"/") {
		depth--
	}
	if err := u.leave(depth); err != nil {
		return nil, err
	}
	for {
		last := &u.open[len(u.open)-1]
		if last.path == dir {
			return last, nil
		}
		name, _, _ := strings.Cut(strings.TrimPrefix(dir, last.path+"/"), "/")
		if err := u.room.take(pageBytes, 1); err != nil {
			return nil, err
		}
		err := unix.Mkdirat(last.fd, name, 0o755)
		existed := errors.Is(err, unix.EEXIST)
		if err != nil && !existed {
			return nil, err
		}
		fd, err := openFolder(last.fd, name)
		if err != nil {
			return nil, err
		}
		u.open = append(u.open, folder{fd: fd, path: path.Join(last.path, name)})
		if f := &u.open[len(u.open)-1]; existed {
			err = u.reopen(f)
		} else if f.path != h.Name {
			err = describe(fd, ".", &tar.Header{Uid: h.Uid, Gid: h.Gid, Mode: 0o755})
		}
		if err != nil {
			return nil, err
		}
	}
}

// reopen undoes leave. bsdtar lists a folder's siblings between the folder and its files.
func (u *unpacker) reopen(f *folder) error {
	var stat unix.Stat_t
	err := unix.Fstat(f.fd, &stat)
	acl := attribute(pathOf(f.fd), defaultACL)
	if err == nil && acl != "" {
		err = unix.Fremovexattr(f.fd, defaultACL)
	}
	if err != nil {
		return err
	}
	return u.postpone(f, stat.Mtim, acl)
}

// postpone keeps a folder's time and default ACL for leave.
func (u *unpacker) postpone(f *folder, modified unix.Timespec, acl string) error {
	if u.acls += len(acl) - len(f.acl); u.acls > aclsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the default ACLs of the folder and its parents have more than %d MiB", aclsMax>>20)
	}
	f.times, f.acl = []unix.Timespec{{Nsec: unix.UTIME_OMIT}, modified}, strings.Clone(acl)
	return nil
}

// leave completes and closes the innermost open folders, until only depth folders are open.
func (u *unpacker) leave(depth int) (err error) {
	for len(u.open) > depth && err == nil {
		f := u.open[len(u.open)-1]
		u.open = slices.Delete(u.open, len(u.open)-1, len(u.open)) // This also frees the ACL.
		u.acls -= len(f.acl)
		if f.acl != "" {
			err = unix.Fsetxattr(f.fd, defaultACL, []byte(f.acl), 0)
		}
		if f.times != nil && err == nil {
			err = unix.UtimesNanoAt(f.fd, ".", f.times, 0)
		}
		unix.Close(f.fd)
		err = warden.Wrap(fmt.Sprintf("completing the folder %q", warden.Clip(f.path)), err)
	}
	return err
}

// create creates the file of one entry.
func (u *unpacker) create(ctx context.Context, h *tar.Header, data content) error {
	// The overhead is one page each for the folder's entry, the attributes and the last block.
	name, overhead := h.Name, 3*pageBytes
	for key, value := range h.PAXRecords {
		overhead += len(key) + len(value)
	}
	if err := u.room.take(int64(overhead), 1); err != nil {
		return err
	}
	modified, err := unix.TimeToTimespec(h.ModTime)
	if err != nil {
		return err
	}
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, modified}
	if h.Typeflag == tar.TypeDir {
		f, err := u.enter(name, h)
		if err != nil {
			return err
		}
		if err := u.postpone(f, modified, h.PAXRecords[xattrPrefix+defaultACL]); err != nil {
			return err
		}
		return describe(f.fd, ".", h)
	}
	parent, err := u.enter(path.Dir(name), h)
	if err != nil {
		return err
	}
	base := path.Base(name)
	if err = u.make(ctx, parent.fd, base, h, data); errors.Is(err, unix.EEXIST) {
		if h.Typeflag == tar.TypeLink && h.Linkname == name {
			return nil
		}
		if err = unix.Unlinkat(parent.fd, base, 0); err == nil {
			err = u.make(ctx, parent.fd, base, h, data)
		}
	}
	if err != nil || h.Typeflag == tar.TypeLink {
		return err
	}
	if err := describe(parent.fd, base, h); err != nil {
		return err
	}
	return unix.UtimesNanoAt(parent.fd, base, times, unix.AT_SYMLINK_NOFOLLOW)
}

// make creates a file other than a folder. It fails with EEXIST if the name is taken.
func (u *unpacker) make(ctx context.Context, parent int, name string, h *tar.Header, data content) error {
	switch h.Typeflag {
	case tar.TypeSymlink:
		return unix.Symlinkat(h.Linkname, parent, name)
	case tar.TypeFifo:
		return unix.Mkfifoat(parent, name, 0o600)
	case tar.TypeLink:
		dir, err := openFolder(u.open[0].fd, path.Dir(h.Linkname))
		if err != nil {
			return err
		}
		defer unix.Close(dir)
		return unix.Linkat(dir, path.Base(h.Linkname), parent, name, 0)
	}
	fd, err := unix.Openat(parent, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), "the file")
	return errors.Join(u.fill(ctx, f, h.Size, data), f.Close())
}

// fill writes the content of a regular file.
func (u *unpacker) fill(ctx context.Context, f *os.File, size int64, from content) error {
	if from.sparse {
		if err := f.Truncate(size); err != nil {
			return err
		}
	} else if err := u.room.check(size, 0); err != nil {
		return err
	}
	for _, x := range from.extents {
		for at, end := x.offset, x.offset+x.length; at < end && ctx.Err() == nil; {
			data := u.buffer[:min(end-at, bufferBytes)]
			if _, err := io.ReadFull(from, data); err != nil {
				return damaged(err)
			}
			if err := u.writeAt(f, data, at, from.sparse); err != nil {
				return err
			}
			at += int64(len(data))
		}
	}
	return ctx.Err()
}

// writeAt writes data at an offset. In a sparse file, each page of zeros stays a hole.
func (u *unpacker) writeAt(f *os.File, data []byte, at int64, sparse bool) error {
	for len(data) > 0 {
		n, hole := len(data), false
		if sparse {
			n, hole = run(data)
		}
		if !hole {
			// Both ends may begin a block.
			if err := u.room.take(int64(n)+2*pageBytes, 0); err != nil {
				return err
			}
			if _, err := f.WriteAt(data[:n], at); err != nil {
				return err
			}
		}
		data, at = data[n:], at+int64(n)
	}
	return nil
}

// run returns the length in bytes of the first run of pages in data, and whether those pages are
// zero. A run has either only zero pages or none.
func run(data []byte) (n int, zero bool) {
	for page := range slices.Chunk(data, pageBytes) {
		is := bytes.Equal(page, zeros[:len(page)])
		if n > 0 && is != zero {
			break
		}
		n, zero = n+len(page), is
	}
	return n, zero
}

// describe sets the owner, the mode and the extended attributes of a file, in this order, because a
// new owner clears set-uid bits and capabilities.
func describe(parent int, name string, h *tar.Header) error {
	if min(h.Uid, h.Gid) < 0 || int64(max(h.Uid, h.Gid)) >= math.MaxUint32 {
		return warden.Errorf(warden.CodeInvalid, "", "the owner %d:%d is out of range", h.Uid, h.Gid)
	}
	err := unix.Fchownat(parent, name, h.Uid, h.Gid, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil && h.Typeflag != tar.TypeSymlink {
		err = unix.Fchmodat(parent, name, uint32(h.Mode&0o7777), 0)
	}
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(h.PAXRecords)) {
		attribute, is := strings.CutPrefix(key, xattrPrefix)
		if attribute = unescapeXattr.Replace(attribute); is && kept(attribute) && attribute != defaultACL {
			if err := unix.Lsetxattr(pathOf(parent)+"/"+name, attribute, []byte(h.PAXRecords[key]), 0); err != nil {
				return fmt.Errorf("setting the attribute %q: %w", warden.Clip(attribute), err)
			}
		}
	}
	return nil
}
