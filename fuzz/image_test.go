package fuzz_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"warden"
	"warden/image"
	"warden/internal/sensitive"
)

// shelf is a store of images in memory, beside a file that no image may touch.
type shelf struct {
	dir   string
	store *image.Store
}

func newShelf(f *testing.F) *shelf {
	if os.Getuid() != 0 {
		f.Skip("needs root: layers have owners")
	}
	dir, err := os.MkdirTemp("/dev/shm", "warden-fuzz-")
	if err != nil {
		f.Skipf("needs a file system in memory: %v", err)
	}
	f.Cleanup(func() { os.RemoveAll(dir) })
	s := &shelf{dir: dir}
	if s.store, err = image.Open(filepath.Join(dir, "images")); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { s.store.Close() })
	if err := os.WriteFile(filepath.Join(dir, "canary"), []byte("alive"), 0o640); err != nil {
		f.Fatal(err)
	}
	return s
}

// get has the store read an archive of a kind, and looks at what came of it.
func (s *shelf) get(t *testing.T, kind string, archive []byte) {
	path := filepath.Join(s.dir, "archive")
	if err := os.WriteFile(path, archive, 0o600); err != nil {
		t.Fatal(err)
	}
	img, err := s.store.Get(t.Context(), kind+":"+path, sensitive.Login{})
	if code := warden.CodeOf(err); code == warden.CodeInternal || code == warden.CodeUnavailable {
		t.Fatalf("Get = %s: %v, want a reason that is about the image", code, err)
	}
	if err == nil {
		for _, layer := range img.Layers {
			checkLayer(t, layer)
		}
		img.Close()
	}
	if st, err := os.Stat(filepath.Join(s.dir, "canary")); err != nil || st.Size() != 5 || st.Mode() != 0o640 {
		t.Fatalf("a file outside of the store: %v, %v", st, err)
	}
	if entries, err := os.ReadDir(s.dir); err != nil || len(entries) != 3 {
		t.Fatalf("beside the store are %v, %v", entries, err)
	}
	if _, _, err := s.store.Prune(func(image.Info) bool { return false }); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(filepath.Join(s.dir, "images", "layers")); err != nil || len(left) > 0 {
		t.Fatalf("layers %v, %v are left", left, err)
	}
}

func checkLayer(t *testing.T, root string) {
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		if st.Uid > 65535 || st.Gid > 65535 || d.Type()&fs.ModeDevice != 0 && (st.Rdev != 0 || d.Type()&fs.ModeCharDevice == 0) {
			t.Fatalf("%s has owner %d:%d, type %v, device %x", path, st.Uid, st.Gid, d.Type(), st.Rdev)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// layerOf packs files, of which the content is their name.
func layerOf(headers ...tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		if h.Typeflag == tar.TypeReg {
			h.Size = int64(len(h.Name))
		}
		if w.WriteHeader(&h) == nil && h.Typeflag == tar.TypeReg {
			w.Write([]byte(h.Name))
		}
	}
	w.Close()
	return b.Bytes()
}

// saved packs a layer as `docker save` does.
func saved(layer []byte) []byte {
	config, _ := json.Marshal(map[string]any{"os": "linux", "architecture": runtime.GOARCH,
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(layer))}}})
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, content := range map[string][]byte{"manifest.json": []byte(`[{"Config":"config","Layers":["layer"]}]`), "config": config, "layer": layer} {
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(content)), Mode: 0o600})
		w.Write(content)
	}
	w.Close()
	return b.Bytes()
}

// FuzzLayer: whatever a layer has in it, it stays in its folder, has no device and no foreign
// owner, and can be removed.
func FuzzLayer(f *testing.F) {
	s := newShelf(f)
	f.Add(layerOf(tar.Header{Typeflag: tar.TypeDir, Name: "a", Mode: 0o755}, tar.Header{Typeflag: tar.TypeReg, Name: "a/b", Uid: 1, Mode: 0o4755},
		tar.Header{Typeflag: tar.TypeLink, Name: "c", Linkname: "a/b"}, tar.Header{Typeflag: tar.TypeSymlink, Name: "d", Linkname: "/a"}, tar.Header{Typeflag: tar.TypeReg, Name: "d/e"}))
	f.Add(layerOf(tar.Header{Typeflag: tar.TypeReg, Name: "a/.wh.b"}, tar.Header{Typeflag: tar.TypeReg, Name: "a/b/c"}, tar.Header{Typeflag: tar.TypeReg, Name: "a/.wh..wh..opq"}))
	f.Add(layerOf(tar.Header{Typeflag: tar.TypeSymlink, Name: "up", Linkname: "/../../../.."}, tar.Header{Typeflag: tar.TypeReg, Name: "up/canary"}))
	f.Add(layerOf(tar.Header{Typeflag: tar.TypeSymlink, Name: "up", Linkname: "../../.."}, tar.Header{Typeflag: tar.TypeReg, Name: "up/canary", Uid: 1 << 20, Gid: 1 << 20}))
	f.Add(layerOf(tar.Header{Typeflag: tar.TypeChar, Name: "null", Devmajor: 1, Devminor: 3}, tar.Header{Typeflag: tar.TypeFifo, Name: "pipe"}, tar.Header{Typeflag: tar.TypeLink, Name: "x", Linkname: "../canary"}))
	f.Fuzz(func(t *testing.T, layer []byte) { s.get(t, "docker-archive", saved(layer)) })
}

// FuzzArchive: the same for the file that an image comes in.
func FuzzArchive(f *testing.F) {
	s := newShelf(f)
	whole := saved(layerOf(tar.Header{Typeflag: tar.TypeReg, Name: "a"}))
	f.Add(true, whole)
	f.Add(false, whole)
	f.Add(false, bytes.Replace(whole, []byte("manifest.json"), []byte("index.json\x00\x00\x00"), 1))
	f.Fuzz(func(t *testing.T, docker bool, archive []byte) {
		s.get(t, map[bool]string{true: "docker-archive", false: "oci-archive"}[docker], archive)
	})
}
