package image_test

import (
	"archive/tar"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"golang.org/x/sys/unix"

	"warden"
	"warden/image"
)

// rights returns the mode and owner that overlayfs shows for a file, which are those of the highest
// layer that has the file.
func rights(layers []string, name string) string {
	for _, dir := range slices.Backward(layers) {
		var st unix.Stat_t
		if unix.Lstat(filepath.Join(dir, name), &st) == nil {
			return fmt.Sprintf("%o %d:%d", st.Mode&0o7777, st.Uid, st.Gid)
		}
	}
	return "missing"
}

func checkRights(t *testing.T, what string, img *image.Image, want map[string]string) {
	t.Helper()
	for name, want := range want {
		if got := rights(img.Layers, name); got != want {
			t.Errorf("%s: %s = %s, want %s", what, name, got, want)
		}
	}
}

func with(h tar.Header, mode int64, uid, gid int) tar.Header {
	h.Mode, h.Uid, h.Gid = mode, uid, gid
	return h
}

// A file's owner beyond the ids of tasks is replaced by an id that no account has, and the file
// grants no rights of that owner.
func TestHighOwners(t *testing.T) {
	t.Parallel()
	img := get(t, open(t), save(t, simple(t, with(file("user", ""), 0o6755, 65536, 7), with(file("group", ""), 0o6750, 7, 1<<31), with(file("last", ""), 0o4755, 65535, 0),
		with(folder("npm"), 0o775, 718322462, 454177323), with(symlink("link", "user"), 0o777, 1<<20, 1<<20)))[0])
	checkRights(t, "high owners", img, map[string]string{"user": "2755 65535:7", "group": "4750 7:65535", "last": "4755 65535:0", "npm": "775 65535:65535", "link": "777 65535:65535"})
}

// A symlink may have too many "..". Files that the layer writes through it stay in the layer.
func TestLinksAboveTheRoot(t *testing.T) {
	t.Parallel()
	outside := t.TempDir()
	inside, up := strings.TrimPrefix(outside, "/"), strings.Repeat("../", 30)
	img := get(t, open(t), save(t, simple(t, folder(inside), symlink("a/out", up+inside), file("a/out/x", "1"), file("a/out/new/y", "2"), hardlink("z", "a/out/x"),
		symlink("up", ".."), file("up/up/top", "3")))[0])
	if left, err := os.ReadDir(outside); err != nil || len(left) > 0 {
		t.Errorf("the layer wrote %v, %v on the host", left, err)
	}
	if all := tree(t, img.Layers[0]); all["a/out"] != "-> "+up+inside || all[inside+"/x"] != "1" || all[inside+"/new/y"] != "2" || all["z"] != "1" || all["top"] != "3" {
		t.Errorf("files = %v, want them where a task finds them", all)
	}
}

// index lists an image for each platform. Each image has a file "app" that names its platform, and
// a configuration that names another one.
func index(t *testing.T, platforms ...string) v1.ImageIndex {
	t.Helper()
	var all v1.ImageIndex = empty.Index
	for _, text := range platforms {
		p, err := v1.ParsePlatform(text)
		if err != nil {
			t.Fatal(err)
		}
		img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: "s390x", RootFS: v1.RootFS{Type: "layers"}})
		if err == nil {
			img, err = mutate.AppendLayers(img, layer(t, pack(t, file("app", text))))
		}
		if err != nil {
			t.Fatal(err)
		}
		all = mutate.AppendManifests(all, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: p}})
	}
	return all
}

// pushIndex stores an index and returns its reference.
func (s *server) pushIndex(repository string, all v1.ImageIndex) string {
	s.t.Helper()
	ref, err := name.ParseReference(s.host + "/" + repository)
	if err == nil {
		err = remote.WriteIndex(ref, all, s.auth()...)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return ref.String()
}

// If an index and a configuration disagree about the platform, the index counts.
func TestIndexNamesThePlatform(t *testing.T) {
	t.Parallel()
	own := "linux/" + runtime.GOARCH
	refs := []string{serve(t).pushIndex("app:1", index(t, "linux/riscv64", own))}
	for _, all := range []v1.ImageIndex{index(t, own), index(t, "linux/riscv64", own)} {
		dir := t.TempDir()
		if _, err := layout.Write(dir, all); err != nil {
			t.Fatal(err)
		}
		refs = append(refs, "oci:"+dir)
	}
	for _, ref := range refs {
		if got := tree(t, get(t, open(t), ref).Layers[0])["app"]; got != own {
			t.Errorf("Get(%s) = the image for %s, want %s", ref, got, own)
		}
	}
}

// An image for a level of amd64 runs where the processor has that level, and managers learn the
// lowest level that will do.
func TestLevelsOfAMD64(t *testing.T) {
	srv := serve(t)
	for i, c := range []struct {
		has      []string
		resolved string
		runs     map[string]string // by the level of the node; "" if the node refuses the image
	}{
		{[]string{"linux/amd64/v3"}, "linux/amd64/v3", map[string]string{"v2": "", "v3": "linux/amd64/v3", "v4": "linux/amd64/v3"}},
		{[]string{"linux/amd64/v4", "linux/amd64/v2", "linux/amd64/v3"}, "linux/amd64/v2", map[string]string{"v1": "", "v2": "linux/amd64/v2", "v3": "linux/amd64/v3"}},
		{[]string{"linux/amd64/v3", "linux/x86_64/v1", "linux/arm/v7"}, "linux/amd64 linux/arm", map[string]string{"v3": "linux/x86_64/v1"}},
	} {
		ref := srv.pushIndex(fmt.Sprint("app:", i), index(t, c.has...))
		if _, platforms, err := image.Resolve(t.Context(), ref, login()); err != nil || strings.Join(platforms, " ") != c.resolved {
			t.Errorf("Resolve(%q) = %q, %v, want %s", c.has, platforms, err, c.resolved)
		}
		for level, want := range c.runs {
			undo := image.SetVariant(level)
			img, err := open(t).Get(t.Context(), ref, login())
			undo()
			got := ""
			if err == nil {
				got = tree(t, img.Layers[0])["app"]
				img.Close()
			}
			if got != want || err != nil && !strings.Contains(err.Error(), "this node runs linux/amd64/"+level) {
				t.Errorf("Get(%q) on %s = %q, %v, want %q", c.has, level, got, err, want)
			}
		}
	}
}

// A folder that a layer only implies keeps its attributes from the lower layers of each image,
// although images share layers.
func TestImpliedFolders(t *testing.T) {
	// Not parallel: a child that another test starts would hold the images until its exec.
	private := func(name string) tar.Header { return with(folder(name), 0o700, 5, 6) }
	low := layer(t, pack(t, with(folder("tmp"), 0o1777, 0, 0), with(folder("var"), 0o751, 1, 1), with(folder("var/db"), 0o2770, 9, 9), file("var/db/low", ""), private("named"), private("late"),
		private("emptied"), private("emptied/sub"), private("removed"), private("removed-late"), private("gone"), private("real")))
	middle := layer(t, pack(t, file("tmp/a", ""), file(".wh.gone", "")))
	high := layer(t, pack(t, file("tmp/b", ""), with(folder("var"), 0o750, 2, 2), file("var/db/x", ""), folder("named"), file("named/x", ""), file("late/x", ""), folder("late"),
		file("emptied/.wh..wh..opq", ""), file("emptied/sub/x", ""), file(".wh.removed", ""), file("removed/x", ""), file("removed-late/x", ""), file(".wh.removed-late", ""),
		file("gone/x", ""), file("new/x", ""), file("real/x", ""), symlink("link", "real"), file("link/y", "")))
	const plain = "755 0:0"
	srv, dir := serve(t), filepath.Join(t.TempDir(), "images")
	s, ref := reopen(t, dir), srv.push("one", build(t, v1.Config{}, low, middle, high))
	want := map[string]string{"tmp": "1777 0:0", "var": "750 2:2", "var/db": "2770 9:9", "emptied": "700 5:6", "real": "700 5:6",
		"named": plain, "late": plain, "emptied/sub": plain, "removed": plain, "removed-late": plain, "gone": plain, "new": plain}
	one := get(t, s, ref)
	other := get(t, s, srv.push("other", build(t, v1.Config{}, layer(t, pack(t, private("tmp"))), high)))
	checkRights(t, "the first image", one, want)
	checkRights(t, "another image with the same layer", other, map[string]string{"tmp": "700 5:6", "var/db": plain})
	old, err := s.GetPlain(t.Context(), ref, login())
	if err != nil {
		t.Fatal(err)
	}
	checkRights(t, "GetPlain", old, map[string]string{"tmp": plain})
	if got, want := merged(t, one.Layers), merged(t, old.Layers); !maps.Equal(got, want) {
		t.Errorf("with inherited rights a task sees\n%v, want\n%v", got, want)
	}
	old.Close()
	other.Close()

	s.Close()
	s = reopen(t, dir)
	if removed, _, err := s.Prune(func(image.Info) bool { return false }); err != nil || len(removed) != 1 {
		t.Fatalf("Prune = %v, %v, want the image that nobody holds", removed, err)
	}
	checkRights(t, "a held image after a restart and Prune", one, want)
	if left, err := os.ReadDir(filepath.Join(dir, "covers")); err != nil || len(left) != 1 {
		t.Errorf("the covers %v, %v are left, want that of the held image", left, err)
	}
	leftover(t, dir)
}

// Older versions did not mark implied folders. Such a layer is read once more, and only its archive
// tells an implied folder from an entry of a reproducible build.
func TestImpliedFoldersOfOldLayers(t *testing.T) {
	t.Parallel()
	reproducible := folder("root")
	reproducible.ModTime = time.Unix(0, 0)
	srv, dir := serve(t), filepath.Join(t.TempDir(), "images")
	ref := srv.push("app", build(t, v1.Config{}, layer(t, pack(t, with(folder("tmp"), 0o1777, 0, 0), with(folder("root"), 0o700, 0, 0))), layer(t, pack(t, file("tmp/x", ""), reproducible))))
	s := reopen(t, dir)
	held, err := s.GetPlain(t.Context(), ref, login())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	ref += "@" + held.Digest
	err = filepath.WalkDir(filepath.Join(dir, "layers"), func(path string, _ fs.DirEntry, err error) error {
		unix.Lremovexattr(path, "trusted.warden.implied")
		unix.Lremovexattr(path, "trusted.warden.implies")
		return err
	})
	before, serr := os.Stat(held.Layers[1])
	if err != nil || serr != nil {
		t.Fatal(err, serr)
	}
	sent := srv.count()
	works := srv.http
	srv.http = http.NotFoundHandler()
	checkRights(t, "without the registry", get(t, s, ref), map[string]string{"tmp": "755 0:0", "root": "755 0:0"})

	srv.http = works
	for range 2 {
		s.Close()
		s = reopen(t, dir)
		checkRights(t, "with the registry", get(t, s, ref), map[string]string{"tmp": "1777 0:0", "root": "755 0:0"})
		leftover(t, dir)
	}
	if after, err := os.Stat(held.Layers[1]); err != nil || !os.SameFile(before, after) || sent.Load() != 2 {
		t.Errorf("after %d blobs the layer is %v, %v, want the same folder after the configuration and one layer", sent.Load(), after, err)
	}
}

// A single image whose configuration names a level needs that level.
func TestLevelInTheConfiguration(t *testing.T) {
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: "amd64", Variant: "v3", RootFS: v1.RootFS{Type: "layers"}})
	if err == nil {
		img, err = mutate.AppendLayers(img, layer(t, pack(t, file("app", ""))))
	}
	if err != nil {
		t.Fatal(err)
	}
	ref, s := save(t, img)[0], open(t)
	defer image.SetVariant("v2")()
	if _, err := s.Get(t.Context(), ref, login()); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("Get on v2 = %v, want %s", err, warden.CodeUnsupported)
	}
	defer image.SetVariant("v3")()
	get(t, s, ref)
}
