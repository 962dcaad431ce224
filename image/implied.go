//go:build linux

package image

import (
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/sensitive"
)

// A layer that has "tmp/x" but no entry for "tmp" only implies that folder. overlayfs shows the
// mode and the owner of the highest layer that has a folder, so the implied folder would turn a
// lower /tmp from 1777 into 0755. The layer cannot take the lower values itself, because other
// images put the same layer on top of other layers. Such an image therefore gets a cover: one more
// layer on top, which holds only the affected folders with their inherited values.

// The extended attributes that say which folders of a layer are implied.
const (
	// impliedAttr is "y" on an implied folder. It is "n" on a folder that was in doubt.
	impliedAttr = "trusted.warden.implied"
	// impliesAttr, on the root of a layer, is "y" if the layer may have implied folders, and "n" if
	// it has none. Older versions of Warden unpacked layers without either attribute.
	impliesAttr = "trusted.warden.implies"
)

// flag returns the one letter of an attribute, or "" if the file does not have the attribute.
func flag(fd int, attr string) string {
	value := make([]byte, 1)
	if n, err := unix.Fgetxattr(fd, attr, value); err != nil || n != 1 {
		return ""
	}
	return string(value)
}

func setFlag(fd int, attr string, on bool) error {
	value := "n"
	if on {
		value = "y"
	}
	return unix.Fsetxattr(fd, attr, []byte(value), 0)
}

// inherit adds the image's cover to its layers, if the image needs one. ref and c are as for Get.
func (s *Store) inherit(ctx context.Context, img *Image, ref string, c sensitive.Login) error {
	s.mu.Lock()
	rec := s.images[img.Digest] // The hold of img keeps the record.
	s.mu.Unlock()
	select {
	case rec.covering <- struct{}{}:
		defer func() { <-rec.covering }()
	case <-ctx.Done():
		return ctx.Err()
	}
	cover := s.path(coversDir, rec.hex())
	if _, err := os.Lstat(cover); err != nil && !rec.compared {
		found, err := compare(img.Layers)
		if err == nil && len(found.doubts) > 0 {
			// If the source is gone, the folders in doubt stay as they were unpacked.
			_ = s.resolveDoubts(ctx, ref, c, found.doubts)
			found, err = compare(img.Layers)
		}
		if err == nil && len(found.folders) > 0 && ctx.Err() == nil {
			err = s.writeCover(cover, found.folders)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return failed("comparing the folders of its layers", err)
		}
		rec.compared = true
	}
	if _, err := os.Lstat(cover); err == nil {
		img.Layers = append(img.Layers, cover)
	}
	return nil
}

// comparison is the result of compare.
type comparison struct {
	folders []coverFolder // the content of the cover, each folder before its parent
	// doubts has, for the name of a layer that an older version unpacked, the folders that look
	// implied and would inherit other values if they were.
	doubts map[string][]string
}

type coverFolder struct {
	path string
	meta meta
}

// stacked is one layer's version of a folder.
type stacked struct {
	*os.File
	layer  string // the name of the layer
	marked bool   // whether the layer's implied folders have impliedAttr
}

func (f stacked) fd() int { return int(f.Fd()) }

func closeAll(stack []stacked) {
	for _, f := range stack {
		f.Close()
	}
}

// compare finds the folders that need a cover. layers lists the lowest layer first. compare reads
// only folders that several layers have, and none if no layer implies a folder.
func compare(layers []string) (*comparison, error) {
	c := &comparison{doubts: map[string][]string{}}
	var stack []stacked
	defer func() { closeAll(stack) }()
	implies := false
	for i, dir := range slices.Backward(layers) {
		f, err := os.Open(dir)
		if err != nil {
			return nil, err
		}
		said := flag(int(f.Fd()), impliesAttr)
		stack = append(stack, stacked{f, filepath.Base(dir), said != ""})
		implies = implies || i > 0 && said != "n"
	}
	if !implies {
		return c, nil
	}
	return c, c.children("", stack)
}

// children compares the folders in dir. stack has the visible versions of dir, highest first.
func (c *comparison) children(dir string, stack []stacked) error {
	if len(stack) < 2 {
		return nil
	}
	count := map[string]int{}
	for _, f := range stack {
		entries, err := f.ReadDir(-1)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.IsDir() {
				count[e.Name()]++
			}
		}
	}
	for base, n := range count {
		if name := path.Join(dir, base); n > 1 && len(name) <= pathMax {
			if err := c.folder(name, stack); err != nil {
				return err
			}
		}
	}
	return nil
}

// folder compares the versions of the folder name, and then the folders in it. parents has the
// visible versions of its parent, highest first.
func (c *comparison) folder(name string, parents []stacked) error {
	var stack []stacked
	defer func() { closeAll(stack) }()
	var metas []meta
	for _, p := range parents {
		fd, err := unix.Openat(p.fd(), path.Base(name), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if errors.Is(err, unix.ENOENT) {
			continue
		}
		if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
			break // A whiteout or another file hides the lower folders.
		}
		if err != nil {
			return err
		}
		stack = append(stack, stacked{os.NewFile(uintptr(fd), descriptor(fd)), p.layer, p.marked})
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return err
		}
		metas = append(metas, meta{int(st.Uid), int(st.Gid), st.Mode & 0o7777, time.Unix(st.Mtim.Unix())})
	}
	if len(stack) < 2 {
		return nil
	}
	from := 0 // the version that decides
	for from < len(stack)-1 && flag(stack[from].fd(), impliedAttr) == "y" {
		from++
	}
	// Older versions of Warden gave an implied folder the values of impliedMeta. An entry of a
	// reproducible build can have the same values, so only the layer's archive can tell.
	if differs := slices.IndexFunc(metas, func(m meta) bool { return m != impliedMeta }); differs > from && !metas[differs].sameRights(impliedMeta) {
		for _, f := range stack[from:differs] {
			if !f.marked && flag(f.fd(), impliedAttr) == "" {
				c.doubts[f.layer] = append(c.doubts[f.layer], name)
			}
		}
	}
	visible := stack
	if i := slices.IndexFunc(stack, func(f stacked) bool { return flag(f.fd(), opaque) == opaqueYes }); i >= 0 {
		visible = stack[:i+1]
	}
	before := len(c.folders)
	if err := c.children(name, visible); err != nil {
		return err
	}
	if len(c.folders) > before || !metas[from].sameRights(metas[0]) {
		c.folders = append(c.folders, coverFolder{name, metas[from]})
	}
	return nil
}

// resolveDoubts unpacks layers once more to see whether the folders in doubt are implied, and marks
// these folders in the stored layers. The stored layers stay in place, because tasks may use them.
func (s *Store) resolveDoubts(ctx context.Context, ref string, c sensitive.Login, doubts map[string][]string) error {
	r, err := parse(ref)
	if err != nil {
		return err
	}
	return s.look(ctx, r, c, nil, func(f *found) error {
		for _, l := range f.layers {
			names := doubts[l.id.Hex]
			if len(names) == 0 {
				continue
			}
			err := s.extract(ctx, l, func(fresh string, _ int64) error { return copyMarks(fresh, s.path(layersDir, l.id.Hex), names) })
			if err != nil {
				return err
			}
			delete(doubts, l.id.Hex)
		}
		return nil
	})
}

// copyMarks marks the named folders of the layer to as they are marked in the layer from.
func copyMarks(from, to string, names []string) error {
	for _, name := range names {
		implied := false
		err := inLayer(from, name, func(fd int) error { implied = flag(fd, impliedAttr) == "y"; return nil })
		if err == nil {
			err = inLayer(to, name, func(fd int) error { return setFlag(fd, impliedAttr, implied) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inLayer calls g with a folder of a layer. It follows no symlink.
func inLayer(layer, name string, g func(fd int) error) error {
	root, err := os.Open(layer)
	if err != nil {
		return err
	}
	defer root.Close()
	fd, err := unix.Openat2(int(root.Fd()), name, &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS})
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return g(fd)
}

// writeCover creates a cover. The cover is not synced to disk, because Open discards the covers of
// an earlier boot.
func (s *Store) writeCover(cover string, all []coverFolder) error {
	temp, err := os.MkdirTemp(s.path(workDir), "cover-")
	if err != nil {
		return err
	}
	defer s.sweep(filepath.Base(temp)) // a no-op after the rename
	into, err := openFolders(temp)
	if err != nil {
		return err
	}
	for _, f := range slices.Backward(all) {
		parent, base := path.Split(f.path)
		if err = into.enter(strings.TrimSuffix(parent, "/")); err == nil {
			err = into.folder(base, f.meta)
		}
		if err != nil {
			break
		}
	}
	if err := errors.Join(err, into.close(), os.Chmod(temp, 0o755), note(temp, 0, s.boot)); err != nil {
		return err
	}
	return os.Rename(temp, cover)
}

// tidyCovers discards the covers of an earlier boot, and those of images that the store does not
// have. The caller must hold mu.
func (s *Store) tidyCovers() error {
	entries, err := os.ReadDir(s.path(coversDir))
	if err != nil {
		return err
	}
	has := map[string]bool{}
	for _, r := range s.images {
		has[r.hex()] = true
	}
	var old []string
	for _, e := range entries {
		if _, boot, _ := noted(s.path(coversDir, e.Name())); boot != s.boot || !has[e.Name()] {
			old = append(old, e.Name())
		}
	}
	return s.discard(coversDir, old...)
}
