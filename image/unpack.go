//go:build linux

package image

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
)

// bounds are the limits for one layer.
type bounds struct {
	bytes int64 // total size of its files
	files int64 // entries: files, folders, links, whiteouts
	sure  int64 // decompressed bytes that are allowed at any compression ratio; see growthMax
}

// usual holds the default limits. The largest published layers have about a tenth of this many
// bytes.
var usual = bounds{bytes: 128 << 30, files: 4 << 20, sure: 2 << 30}

const (
	pathMax  = 4095 // bytes of a path; the kernel's limit
	depthMax = 256  // depth of nested folders
	// bytes before a file; the tar reader allows 1 MiB of names and attributes
	headerMax   = 4 << 20
	trailingMax = 16 << 20 // bytes after the last file; tar pads its last record
	idMax       = 65535    // a task has the users and groups 0 to 65535
)

// The special file names with which a layer deletes files of lower layers.
const (
	whiteout       = ".wh."
	whiteoutMeta   = ".wh..wh."     // metadata of aufs, which is ignored
	whiteoutOpaque = ".wh..wh..opq" // hides this folder's content in all lower layers
)

// capabilities is the PAX record for file capabilities, the only extended attribute that is
// unpacked. Docker's builders write no others, and some others would let an image control
// overlayfs.
const capabilities = "SCHILY.xattr.security.capability"

// unpacker writes one layer into one folder.
type unpacker struct {
	ctx   context.Context
	in    *metered
	into  *folders
	most  bounds
	left  bounds
	room  func(bytes int64) error // fails if the disk has less free space than bytes
	asked int64                   // bytes written since the last call of room
	buf   []byte
}

// unpack writes the uncompressed layer in r into root, which must be an empty folder. It returns
// the total size of the files. Errors name the file and the cause: CodeCorrupt, CodeInvalid,
// CodeTooLarge, or the errors of r and room.
func unpack(ctx context.Context, r io.Reader, root string, most bounds, room func(bytes int64) error) (size int64, err error) {
	into, err := openFolders(root)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, into.close()) }()
	u := &unpacker{ctx: ctx, in: &metered{r: r}, into: into, most: most, left: most, room: room, buf: make([]byte, 256<<10)}
	if err := u.all(); err != nil {
		return 0, err
	}
	return most.bytes - u.left.bytes, failed("marking its folder", setFlag(into.root, impliesAttr, into.implies))
}

func (u *unpacker) all() error {
	t := tar.NewReader(u.in)
	for {
		if err := u.ctx.Err(); err != nil {
			return err
		}
		u.in.left = headerMax
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return unreadable("", err)
		}
		if u.left.files--; u.left.files < 0 {
			return warden.Errorf(warden.CodeTooLarge, "", "it has more than %d files", u.most.files)
		}
		if u.left.files%4096 == 0 { // even empty files use up the disk
			if err := u.room(0); err != nil {
				return err
			}
		}
		if err := u.entry(h, t); err != nil {
			return warden.Wrap(short(h.Name), err)
		}
	}
	u.in.left = trailingMax
	// Read to the end, because the digest covers the whole stream.
	_, err := io.CopyBuffer(io.Discard, struct{ io.Reader }{u.in}, u.buf)
	return unreadable("", err)
}

// within returns the cleaned path of an entry, relative to the root. The root itself is "".
func within(name string) (string, error) {
	clean := path.Clean("./" + name)
	switch {
	case leaves(clean):
		return "", errors.New("it leaves the image's root")
	case len(clean) > pathMax:
		return "", fmt.Errorf("its path has %d bytes; the limit is %d", len(clean), pathMax)
	case strings.Count(clean, "/") >= depthMax:
		return "", fmt.Errorf("it is %d folders deep; the limit is %d", strings.Count(clean, "/"), depthMax)
	case clean == ".":
		return "", nil
	}
	return clean, nil
}

// leaves reports whether a clean relative path escapes from its starting folder.
func leaves(clean string) bool { return clean == ".." || strings.HasPrefix(clean, "../") }

func (u *unpacker) entry(h *tar.Header, content io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	name, err := within(h.Name)
	if err != nil {
		return warden.Recode(warden.CodeInvalid, "", err)
	}
	parent, base := path.Split(name)
	if err := u.into.enter(strings.TrimSuffix(parent, "/")); err != nil {
		return err
	}
	if rest, ok := strings.CutPrefix(base, whiteout); ok {
		switch {
		case base == whiteoutOpaque:
			return u.into.hideBelow()
		case strings.HasPrefix(base, whiteoutMeta):
			return nil
		case rest == "" || rest == "." || rest == "..":
			return warden.Errorf(warden.CodeInvalid, "", "it removes no file")
		}
		return u.into.hide(rest)
	}
	m := metaOf(h)
	switch h.Typeflag {
	case tar.TypeDir:
		return u.into.folder(base, m)
	case tar.TypeReg, tar.TypeGNUSparse:
		return u.file(base, m, h, content)
	case tar.TypeSymlink:
		// The target may have any number of "..". Like the kernel in a task, folders stays at the
		// root when it follows such a link.
		return u.into.symlink(base, h.Linkname, m)
	case tar.TypeLink:
		target, err := within(h.Linkname)
		if err != nil || target == "" {
			return warden.Errorf(warden.CodeInvalid, "", "it is a hard link to %s, which leaves the image's root", short(h.Linkname))
		}
		return u.into.link(base, target)
	case tar.TypeFifo:
		return u.into.fifo(base, m)
	case tar.TypeChar, tar.TypeBlock:
		return nil // skipped, because the executor provides a task's devices
	}
	return warden.Errorf(warden.CodeInvalid, "", "it has the unknown type %q", h.Typeflag)
}

// metaOf returns the metadata of an entry. An owner or a group that tasks do not have becomes
// idMax, which no distribution gives to a user. The file's rights therefore pass to no account of
// the image, as they would with root or nobody. Such a file also loses its set-uid or set-gid bit.
func metaOf(h *tar.Header) meta {
	m := meta{uid: h.Uid, gid: h.Gid, mode: uint32(h.Mode) & 0o7777, time: h.ModTime}
	if m.uid < 0 || m.uid > idMax {
		m.uid, m.mode = idMax, m.mode&^unix.S_ISUID
	}
	if m.gid < 0 || m.gid > idMax {
		m.gid, m.mode = idMax, m.mode&^unix.S_ISGID
	}
	return m
}

// file writes a regular file. It checks the size in the header before it writes anything.
func (u *unpacker) file(base string, m meta, h *tar.Header, content io.Reader) error {
	if h.Size > u.left.bytes {
		return warden.Errorf(warden.CodeTooLarge, "", "with this file of %d bytes, the layer has more than %d", h.Size, u.most.bytes)
	}
	u.left.bytes -= h.Size
	if u.asked += h.Size; u.asked >= 1<<20 {
		if err := u.room(h.Size); err != nil {
			return err
		}
		u.asked = 0
	}
	u.in.left = h.Size + headerMax
	fd, err := u.into.create(base)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	out := sparse{fd: fd}
	for {
		n, err := content.Read(u.buf)
		if _, err := out.Write(u.buf[:n]); err != nil {
			return failed("writing", err)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return unreadable("", err)
		}
	}
	if err := out.end(); err != nil {
		return failed("writing", err)
	}
	return u.into.finish(fd, base, m, h.PAXRecords[capabilities])
}

// metered reads at most left bytes from r, so that a layer cannot hide unlimited data between its
// files.
type metered struct {
	r    io.Reader
	left int64
}

func (m *metered) Read(b []byte) (int, error) {
	if m.left <= 0 {
		return 0, warden.Errorf(warden.CodeTooLarge, "", "it goes on without a file")
	}
	n, err := m.r.Read(b[:min(int64(len(b)), m.left)])
	m.left -= int64(n)
	return n, err
}
