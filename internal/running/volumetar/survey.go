package volumetar

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
)

const (
	// stripKey is the record of a global header that says how many folders each path loses.
	stripKey = "WARDEN.strip-components"

	typeLabel   = 'V' // written by GNU tar --label
	typeDumpDir = 'D' // written by GNU tar --listed-incremental
)

// Strip returns an archive whose paths lose their first n folders, as with tar's
// --strip-components. The request is a header of the archive, so whatever protects the archive also
// protects the request. archive must not be compressed.
func Strip(archive io.Reader, n uint8) io.Reader {
	var header bytes.Buffer
	w := tar.NewWriter(&header)
	// The header is valid, and a buffer takes every write.
	_ = w.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{stripKey: fmt.Sprint(n)}})
	_ = w.Flush()
	return io.MultiReader(&header, archive)
}

// Survey describes the entries of an archive that have been read.
type Survey struct {
	Findings api.ArchiveFindings
	HasRoot  bool // an entry describes the volume's root

	strip    uint64
	stripped []string // the folders that strip drops
	entries  int
	top      []string // the folders with which all paths begin
}

// Check reads an archive like Unpack, but creates nothing. After an error, the survey covers the
// entries before that error.
func Check(ctx context.Context, from io.Reader) (*Survey, error) {
	s := &Survey{}
	from, _, err := Decompress(from)
	if err != nil {
		return s, err
	}
	return s, s.walk(ctx, from, func(*tar.Header, content) error { return nil })
}

// walk reads a whole uncompressed archive, and calls visit for each file. The header then has clean
// paths within the volume, and its ACLs as attributes.
func (s *Survey) walk(ctx context.Context, from io.Reader, visit func(*tar.Header, content) error) error {
	from = interruptible{ctx, from}
	for archive := newReader(from); ; {
		h, data, err := archive.next()
		switch {
		case err == io.EOF && s.entries == 0 && !s.HasRoot:
			return warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the archive has no entries"),
				"tar writes such an archive if it finds none of its files; check the command that has made the archive")
		case err == io.EOF:
			if s.Findings.Empty = s.entries == 0; !s.HasRoot && len(s.top) > 0 {
				s.Findings.TopFolder, s.Findings.TopDepth = path.Join(s.top...), uint32(s.strip)+uint32(len(s.top))
			}
			return readZeros(from)
		case err != nil:
			return err
		}
		name := h.Name
		isFile, err := s.admit(h)
		if isFile && err == nil {
			err = visit(h, data)
		}
		if err == nil {
			// Unread zeros at the end of a file would pass for the end marker.
			if _, err = io.Copy(io.Discard, interruptible{ctx, data}); err != nil {
				err = damaged(err)
			}
		}
		if err != nil {
			return warden.Wrap(fmt.Sprintf("unpacking %q", warden.Clip(name)), err)
		}
	}
}

// admit checks and rewrites a header, and reports whether it describes a file of the volume.
func (s *Survey) admit(h *tar.Header) (isFile bool, err error) {
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeDir, tar.TypeSymlink, tar.TypeLink, tar.TypeFifo:
	case tar.TypeXGlobalHeader, typeLabel:
		if n, err := strconv.ParseUint(h.PAXRecords[stripKey], 10, 8); err == nil {
			s.strip = n
		}
		return false, nil
	case tar.TypeChar, tar.TypeBlock:
		return false, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "a volume cannot hold device nodes"),
			"make the archive again, and leave this file out with tar's --exclude")
	case typeDumpDir:
		return false, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the archive is incremental, so it may lack files"),
			"unpack all its levels with tar, and restore an archive of the result")
	default:
		return false, warden.Errorf(warden.CodeInvalid, "", "the entry has the unknown type %q", h.Typeflag)
	}
	isApple := h.Typeflag == tar.TypeReg && strings.HasPrefix(path.Base(h.Name), "._")
	folders, file, err := split(h.Name, h.Typeflag == tar.TypeDir)
	switch {
	case err != nil:
		return false, err
	case path.IsAbs(h.Name) && s.strip == 0:
		return false, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the path is absolute, so it leads out of the volume"),
			fmt.Sprintf("drop its folders with --strip-components %d, or make the archive with `tar -C FOLDER -c .`", max(len(folders), 1)))
	case len(folders) < int(s.strip) && (file == "" || isApple):
		return false, nil
	}
	if h.Name, err = s.join(folders, file); err != nil {
		return false, err
	}
	if isApple {
		s.Findings.AppleFiles++
	}
	if h.Name == "." {
		s.HasRoot = true
	} else if s.entries++; !isApple {
		s.narrow(folders[s.strip:])
	}
	if h.Typeflag == tar.TypeLink {
		if folders, file, err = split(h.Linkname, false); err == nil {
			h.Linkname, err = s.join(folders, file)
		}
		return true, err
	}
	s.convertACLs(h)
	return true, nil
}

// narrow shortens s.top to the part that it shares with the folders of an entry.
func (s *Survey) narrow(folders []string) {
	if s.top == nil {
		s.top = folders
	}
	n := 0
	for n < min(len(s.top), len(folders)) && s.top[n] == folders[n] {
		n++
	}
	if n == 1 && s.top[0] == "." {
		n = 0
	}
	s.top = s.top[:n]
}

// split returns the parts of a path in the archive. As in tar, "." counts as a folder. Errors:
// CodeInvalid, CodeTooLarge.
func split(name string, isDir bool) (folders []string, file string, err error) {
	if len(strings.TrimSuffix(name, "/")) > pathMax {
		return nil, "", warden.Errorf(warden.CodeTooLarge, "", "the path has more than %d bytes", pathMax)
	}
	parts := strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
	switch {
	case slices.Contains(parts, "..") || len(parts) == 0 && !isDir:
		return nil, "", warden.Errorf(warden.CodeInvalid, "", "the path %q leads out of the volume", warden.Clip(name))
	case isDir:
		return parts, "", nil
	}
	return parts[:len(parts)-1], parts[len(parts)-1], nil
}

// join returns the clean path in the volume. Unlike tar, it neither drops a file nor merges
// folders.
func (s *Survey) join(folders []string, file string) (string, error) {
	refuse := func(harm string) error {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "--strip-components %d would %s", s.strip, harm),
			"give a lower number, or leave the flag out")
	}
	switch {
	case len(folders) < int(s.strip):
		return "", refuse("drop this file")
	case s.stripped == nil:
		s.stripped = folders[:s.strip]
	case !slices.Equal(s.stripped, folders[:s.strip]):
		return "", refuse("merge different folders")
	}
	return path.Join(".", strings.Join(folders[s.strip:], "/"), file), nil
}

// interruptible is a reader that fails once ctx has ended. A small compressed archive can keep its
// reader busy for hours.
type interruptible struct {
	ctx  context.Context
	from io.Reader
}

func (r interruptible) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, warden.Recode(warden.CodeUnavailable, "", err)
	}
	return r.from.Read(p)
}
