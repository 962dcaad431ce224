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

// bounds are what one layer may take.
type bounds struct {
	bytes int64 // of all its files
	files int64 // entries: files, folders, links, whiteouts
	sure  int64 // bytes that may come out of however few, see growthMax
}

// Bounds of a layer that are the same for all. The largest layers that people publish are a tenth of the bytes.
var usual = bounds{bytes: 128 << 30, files: 4 << 20, sure: 2 << 30}

const (
	pathMax     = 4095     // bytes of a path, as the kernel has it
	depthMax    = 256      // folders in one another
	headerMax   = 4 << 20  // bytes in front of a file; the tar reader takes 1 MiB of names and attributes
	trailingMax = 16 << 20 // bytes behind the last file: tar pads its last record
	idMax       = 65535    // a task has the users and groups 0 to 65535
)

// Names with which a layer removes what lower ones have.
const (
	whiteout       = ".wh."
	whiteoutMeta   = ".wh..wh."     // notes of aufs
	whiteoutOpaque = ".wh..wh..opq" // nothing of lower layers is seen in this folder
)

// capabilities are the only extended attribute that is taken over. Docker's builders write no other one, and some would let the image
// speak to overlayfs.
const capabilities = "SCHILY.xattr.security.capability"

// unpacker writes one layer into one folder.
type unpacker struct {
	ctx   context.Context
	in    *metered
	into  *folders
	most  bounds
	left  bounds
	room  func(bytes int64) error // fails where the disk has not as much to give
	asked int64                   // bytes written since room was asked
	buf   []byte
}

// unpack writes the layer that r has, uncompressed, into the folder root, which exists and is empty. It returns the size of its files.
// Errors name the file and the cause: CodeCorrupt, CodeInvalid, CodeTooLarge, or those of r and room.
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
	return most.bytes - u.left.bytes, nil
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
		if u.left.files%4096 == 0 { // empty files fill a disk, too
			if err := u.room(0); err != nil {
				return err
			}
		}
		if err := u.entry(h, t); err != nil {
			return warden.Wrap(short(h.Name), err)
		}
	}
	u.in.left = trailingMax
	_, err := io.CopyBuffer(io.Discard, struct{ io.Reader }{u.in}, u.buf) // the digest is one of the whole
	return unreadable("", err)
}

// unreadable says that what was read makes no sense, unless the source says more.
func unreadable(op string, err error) error {
	if err == nil {
		return nil
	}
	if _, known := errors.AsType[*warden.Error](err); known || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return warden.Errorf(warden.CodeCorrupt, op, "it is damaged, or no tar archive: %w", err)
}

// within returns the path of an entry below the root, without dots; "" is the root itself.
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

// leaves tells whether a clean relative path leads out of where it starts.
func leaves(clean string) bool { return clean == ".." || strings.HasPrefix(clean, "../") }

func (u *unpacker) entry(h *tar.Header, content io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	name, err := within(h.Name)
	if err != nil {
		return warden.Recode(warden.CodeInvalid, "", err)
	}
	if h.Uid < 0 || h.Uid > idMax || h.Gid < 0 || h.Gid > idMax {
		return warden.Errorf(warden.CodeInvalid, "", "it belongs to user %d and group %d; tasks have 0 to %d", h.Uid, h.Gid, idMax)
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
	m := meta{uid: h.Uid, gid: h.Gid, mode: uint32(h.Mode) & 0o7777, time: h.ModTime}
	switch h.Typeflag {
	case tar.TypeDir:
		return u.into.folder(base, m)
	case tar.TypeReg, tar.TypeGNUSparse:
		return u.file(base, m, h, content)
	case tar.TypeSymlink:
		if !path.IsAbs(h.Linkname) && leaves(path.Join(parent, h.Linkname)) {
			return warden.Errorf(warden.CodeInvalid, "", "it is a symlink to %s, which leaves the image's root", short(h.Linkname))
		}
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
		return nil // a task has the devices that its executor gives it
	}
	return warden.Errorf(warden.CodeInvalid, "", "it has the unknown type %q", h.Typeflag)
}

// file writes a regular file. What it says of its size is checked before anything is written.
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

// metered reads from r until left is used up: a layer cannot hide a flood between its files.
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
