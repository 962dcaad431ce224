//go:build linux

package image

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"

	"warden"
)

// A shelf is a collection of named files: a folder or a tar archive.
type shelf interface {
	open(name string) (io.ReadCloser, int64, error) // returns fs.ErrNotExist for a missing file
	Close() error
}

// lookOnDisk is like look for a file or a folder.
func (s *Store) lookOnDisk(ctx context.Context, w worker, r reference, use func(*found) error) error {
	files, err := s.openShelf(ctx, w, r)
	if err != nil {
		return err
	}
	defer files.Close()
	f, err := local(ctx, r, files)
	if err != nil {
		return err
	}
	for i, stored := range f.layers {
		f.layers[i].open = func(ctx context.Context) (io.ReadCloser, error) { return s.openPlain(ctx, w, stored) }
	}
	return use(f)
}

// openPlain opens a layer of a shelf. It needs the worker only if the layer is compressed.
func (s *Store) openPlain(ctx context.Context, w worker, l layer) (io.ReadCloser, error) {
	r, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	b := bufio.NewReaderSize(r, 1<<20)
	// The next read gets any error again.
	if head, _ := b.Peek(magicMax); !isCompressed(head) {
		return closing{b, r.Close}, nil
	}
	return w.do(ctx, job{Kind: inflateJob, Sure: s.most.sure, input: closing{b, r.Close}})
}

// openShelf opens the folder or archive that a local reference names. A compressed archive is first
// decompressed into a temporary file in the store.
func (s *Store) openShelf(ctx context.Context, w worker, r reference) (shelf, error) {
	if r.kind == ociFolder {
		if st, err := os.Stat(r.path); err != nil || !st.IsDir() {
			return nil, warden.Errorf(warden.CodeNotFound, "", "this node has no folder %s", short(r.path))
		}
		return folderShelf(r.path), nil
	}
	f, size, err := openRegular(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "this node has no file %s", short(r.path)), "copy the file to each node that may run the service")
	}
	if err != nil {
		return nil, failed("opening the file", err)
	}
	if f, err = s.inflated(ctx, w, f, size); err != nil {
		return nil, err
	}
	t, err := newTarShelf(ctx, f)
	if err != nil {
		f.Close()
		return nil, err
	}
	return t, nil
}

// openRegular opens a regular file for reading and returns its size. It does not block if the path
// is a named pipe.
func openRegular(path string) (*os.File, int64, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = warden.Errorf(warden.CodeInvalid, "", "%s is not a regular file", short(path))
	}
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, st.Size(), nil
}

// inflated returns f itself if it is not compressed. Otherwise it returns an unlinked temporary
// file with the decompressed content. It takes ownership of f.
func (s *Store) inflated(ctx context.Context, w worker, f *os.File, size int64) (*os.File, error) {
	var head [magicMax]byte
	if n, _ := f.ReadAt(head[:], 0); !isCompressed(head[:n]) {
		return f, nil
	}
	z, err := w.do(ctx, job{Kind: inflateJob, Sure: s.most.sure, input: f})
	if err != nil {
		return nil, err
	}
	z = bounded(z, size, s.most.sure)
	defer z.Close()
	to, err := os.CreateTemp(s.path(workDir), "archive-")
	if err != nil {
		return nil, failed("unpacking the archive", err)
	}
	err = os.Remove(to.Name())
	out := &sparse{fd: int(to.Fd())}
	for err == nil {
		if err = errors.Join(ctx.Err(), s.room(64<<20)); err == nil {
			_, err = io.CopyN(out, z, 64<<20)
		}
	}
	if errors.Is(err, io.EOF) {
		err = out.end()
	}
	if err == nil {
		return to, nil
	}
	to.Close()
	if _, disk := errors.AsType[unix.Errno](err); disk {
		return nil, failed("unpacking the archive", err)
	}
	return nil, unreadable("", err)
}

type folderShelf string

func (s folderShelf) open(name string) (io.ReadCloser, int64, error) {
	return openRegular(filepath.Join(string(s), filepath.FromSlash(name)))
}

func (folderShelf) Close() error { return nil }

// tarShelf indexes the files of an archive, so that layers can be read concurrently and in any
// order.
type tarShelf struct {
	f     *os.File
	files map[string]span
}

// span is the position of a file in an archive, or the target of a link.
type span struct {
	at, size int64
	link     string
}

// membersMax limits the number of files in an archive. It allows many files for each layer.
const membersMax = 16 * layersMax * 16

func newTarShelf(ctx context.Context, f *os.File) (*tarShelf, error) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, failed("reading the archive", err)
	}
	s := &tarShelf{f, map[string]span{}}
	for t := tar.NewReader(f); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return s, nil
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, unreadable("", err)
		}
		if len(s.files) == membersMax {
			return nil, warden.Errorf(warden.CodeTooLarge, "", "the archive has more than %d files", membersMax)
		}
		// The tar reader does not read past the header, so this is the offset of the content.
		at, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, failed("reading the archive", err)
		}
		switch file := path.Clean(h.Name); h.Typeflag {
		case tar.TypeReg:
			s.files[file] = span{at: at, size: h.Size}
		case tar.TypeSymlink: // older versions of Docker save a repeated layer as a symlink
			s.files[file] = span{link: path.Join(path.Dir(file), h.Linkname)}
		case tar.TypeLink:
			s.files[file] = span{link: path.Clean(h.Linkname)}
		}
	}
}

func (s *tarShelf) open(name string) (io.ReadCloser, int64, error) {
	at, ok := s.files[path.Clean(name)]
	for range 10 {
		if at.link == "" {
			break
		}
		at, ok = s.files[at.link]
	}
	if !ok || at.link != "" {
		return nil, 0, fs.ErrNotExist
	}
	return io.NopCloser(io.NewSectionReader(s.f, at.at, at.size)), at.size, nil
}

func (s *tarShelf) Close() error { return s.f.Close() }

// read returns the content of a small file, such as a manifest.
func read(s shelf, name string) ([]byte, error) {
	r, _, err := s.open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "there is no %s in it", short(name)),
			"write docker-archive: for what docker save made, oci-archive: or oci: for an OCI image layout")
	}
	if err != nil {
		return nil, failed("opening "+name, err)
	}
	defer r.Close()
	return readAll(r, name)
}

// local finds the image that a local reference names.
func local(ctx context.Context, r reference, s shelf) (*found, error) {
	var f *found
	var err error
	if r.kind == dockerArchive {
		f, err = dockerImage(r, s)
	} else {
		f, err = ociImage(ctx, r, s)
	}
	if err != nil {
		return nil, err
	}
	if r.digest != "" && r.digest != f.named && r.digest != f.digest {
		return nil, warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "it has the digest %s", f.named), "the service was created with another image: update it, or put that one back")
	}
	return f, nil
}

// dockerImage reads the format of `docker save`. In that format, only the digest of the
// configuration identifies an image.
func dockerImage(r reference, s shelf) (*found, error) {
	raw, err := read(s, "manifest.json")
	if err != nil {
		return nil, err
	}
	var images []struct {
		Config   string
		RepoTags []string
		Layers   []string
	}
	if err := json.Unmarshal(raw, &images); err != nil {
		return nil, warden.Errorf(warden.CodeCorrupt, "", "its manifest.json is damaged: %w", err)
	}
	var tags []string
	at := -1
	for i, img := range images {
		tags = append(tags, img.RepoTags...)
		for _, tag := range img.RepoTags {
			if r.tag != "" && sameTag(tag, r.tag) {
				at = i
			}
		}
	}
	if r.tag == "" && len(images) == 1 {
		at = 0
	}
	if at < 0 {
		return nil, choose(r, tags)
	}
	f := &found{}
	if f.config, err = read(s, images[at].Config); err != nil {
		return nil, err
	}
	id, _, err := v1.SHA256(bytes.NewReader(f.config))
	if err != nil {
		return nil, err
	}
	f.named, f.digest = id.String(), id.String()
	for _, file := range images[at].Layers {
		l := layer{open: func(context.Context) (io.ReadCloser, error) {
			r, _, err := s.open(file)
			return r, missing(file, err)
		}}
		if r, size, err := s.open(file); err == nil {
			l.size = size
			r.Close()
		}
		f.layers = append(f.layers, l)
	}
	return f, f.check()
}

func sameTag(a, b string) bool {
	x, err := name.NewTag(a)
	y, err2 := name.NewTag(b)
	return err == nil && err2 == nil && x.Name() == y.Name()
}

// choose returns the error for a reference that does not select one image. The error lists the
// available tags.
func choose(r reference, tags []string) error {
	have := "none with a name"
	if len(tags) > 0 {
		have = short(strings.Join(tags, ", "))
	}
	what := "it has several images"
	if r.tag != "" {
		what = "it has no image " + short(r.tag)
	}
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "%s; there are: %s", what, have), "write "+r.kind+":"+short(r.path)+":NAME")
}

func missing(what string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return warden.Errorf(warden.CodeCorrupt, "", "there is no %s in it", short(what))
	}
	return failed("opening "+short(what), err)
}

// The annotations that name an image in an OCI layout. The first is from the OCI specification, and
// the second is containerd's.
const (
	refName        = "org.opencontainers.image.ref.name"
	containerdName = "io.containerd.image.name"
)

// ociImage reads an OCI image layout.
func ociImage(ctx context.Context, r reference, s shelf) (*found, error) {
	raw, err := read(s, "index.json")
	if err != nil {
		return nil, err
	}
	index, err := v1.ParseIndexManifest(bytes.NewReader(raw))
	if err != nil {
		return nil, warden.Errorf(warden.CodeCorrupt, "", "its index.json is damaged: %w", err)
	}
	from := layout{s}
	var fitting []v1.Descriptor
	var tags []string
	for _, d := range index.Manifests {
		names := []string{d.Annotations[containerdName], d.Annotations[refName]}
		for _, n := range names {
			if n != "" {
				tags = append(tags, n)
			}
		}
		if r.tag == "" || names[1] == r.tag || names[0] != "" && sameTag(names[0], r.tag) {
			fitting = append(fitting, d)
		}
	}
	switch {
	case len(fitting) == 1:
		digest := fitting[0].Digest
		if raw, err = from.manifest(ctx, digest); err != nil {
			return nil, err
		}
		return find(ctx, raw, digest, fits(fitting[0].Platform), from)
	case len(fitting) == 0 || fitting[0].Platform == nil:
		return nil, choose(r, tags)
	}
	// The matching entries are builds of one image for several platforms.
	digest, _, err := v1.SHA256(bytes.NewReader(raw))
	if err != nil {
		return nil, err
	}
	if raw, err = json.Marshal(v1.IndexManifest{SchemaVersion: 2, Manifests: fitting}); err != nil {
		return nil, err
	}
	return find(ctx, raw, digest, false, from)
}

// layout implements blobs for an OCI image layout.
type layout struct{ shelf }

func (l layout) manifest(ctx context.Context, digest v1.Hash) ([]byte, error) {
	return l.whole(ctx, digest, "its manifest")
}

func (l layout) config(ctx context.Context, digest v1.Hash) ([]byte, error) {
	return l.whole(ctx, digest, "its configuration")
}

func (l layout) whole(ctx context.Context, digest v1.Hash, what string) ([]byte, error) {
	r, err := l.blob(ctx, digest)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return readAll(r, what)
}

func (l layout) blob(_ context.Context, digest v1.Hash) (io.ReadCloser, error) {
	r, _, err := l.open("blobs/" + digest.Algorithm + "/" + digest.Hex)
	if err != nil {
		return nil, missing(digest.String(), err)
	}
	return verified(r, digest)
}
