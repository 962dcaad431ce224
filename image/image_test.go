package image_test

import (
	"archive/tar"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"
)

// merged returns what a task sees of an image: its layers under overlayfs, in a mount namespace of
// this call.
func merged(t *testing.T, layers []string) map[string]string {
	t.Helper()
	dir := t.TempDir()
	var seen map[string]string
	var failed error
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // and never unlocked: the thread ends with its namespace
		if failed = unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_FS); failed != nil {
			return
		}
		if failed = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); failed != nil {
			return
		}
		up, work, at := filepath.Join(dir, "up"), filepath.Join(dir, "work"), filepath.Join(dir, "merged")
		for _, d := range []string{up, work, at} {
			os.Mkdir(d, 0o755)
		}
		top := slices.Clone(layers)
		slices.Reverse(top)
		failed = unix.Mount("image", at, "overlay", 0, "lowerdir="+strings.Join(top, ":")+",upperdir="+up+",workdir="+work)
		if failed == nil {
			seen = tree(t, at)
			failed = unix.Unmount(at, unix.MNT_DETACH)
		}
	}()
	<-done
	if failed != nil {
		t.Fatalf("mounting %q: %v", layers, failed)
	}
	return seen
}

// A task sees the files that result from applying all layers of its image in order.
func TestLayersTogether(t *testing.T) {
	t.Parallel()
	// cap_net_bind_service=ep
	capability := "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	low := pack(t, folder("./"), folder("etc/"), file("etc/gone", "1"), file("etc/changed", "old"), folder("data/"), file("data/a", "1"), file("data/b", "1"),
		file("kind", "a file"), folder("replaced"), file("replaced/low", "1"), folder("usr"), folder("usr/lib"), symlink("lib", "usr/lib"), file("lib/so", "through the link"),
		file("again/before", "1"), file("twice", "first"), file("twice", "second"))
	suid := file("bin/su", "#!")
	suid.Mode, suid.Uid, suid.Gid = 0o4755, 33, 65535
	bind := file("bin/bind", "#!")
	bind.PAXRecords["SCHILY.xattr.security.capability"] = capability
	bind.PAXRecords["SCHILY.xattr.trusted.overlay.redirect"] = "/etc"
	high := pack(t, file("etc/.wh.gone", ""), file("etc/changed", "new"), file("data/.wh..wh..opq", ""), file("data/c", "2"), folder("kind"), file("kind/x", "2"),
		file(".wh.replaced", ""), folder("replaced"), file("replaced/high", "2"), file("again/after", "2"), file("again/.wh.again", ""),
		suid, bind, hardlink("bin/sudo", "bin/su"), tar.Header{Typeflag: tar.TypeChar, Name: "dev/null", Devmajor: 1, Devminor: 3}, tar.Header{Typeflag: tar.TypeFifo, Name: "run/pipe", Mode: 0o600})
	l := layer(t, low)
	srv := serve(t)
	ref := srv.push("app:1", build(t, v1.Config{User: "www", Entrypoint: []string{"/bin/su"}, Env: []string{"A=b"}}, l, layer(t, high), layer(t, pack(t))))
	img := get(t, open(t), ref)

	want := map[string]string{
		"etc": "folder", "etc/changed": "new", "data": "folder", "data/c": "2", "kind": "folder", "kind/x": "2", "replaced": "folder", "replaced/high": "2",
		"usr": "folder", "usr/lib": "folder", "usr/lib/so": "through the link", "lib": "-> usr/lib", "again": "folder", "again/before": "1", "again/after": "2",
		"twice": "second", "bin": "folder", "bin/su": "#!", "bin/sudo": "#!", "bin/bind": "#!", "dev": "folder", "run": "folder", "run/pipe": "p---------",
	}
	if got := merged(t, img.Layers); !maps.Equal(got, want) {
		t.Errorf("a task sees\n%v, want\n%v", got, want)
	}
	if img.Config.User != "www" || !slices.Equal(img.Config.Env, []string{"A=b"}) {
		t.Errorf("configuration = %+v", img.Config)
	}
	top := img.Layers[1]
	if d, _ := l.DiffID(); filepath.Base(img.Layers[0]) != d.Hex {
		t.Errorf("the lowest layer is in %s, want its diff ID %s", img.Layers[0], d.Hex)
	}
	st, err := os.Stat(filepath.Join(top, "bin/su"))
	if err != nil {
		t.Fatal(err)
	}
	if sys := st.Sys().(*syscall.Stat_t); sys.Uid != 33 || sys.Gid != 65535 || sys.Mode&0o7777 != 0o4755 || sys.Nlink != 2 || !st.ModTime().Equal(then) {
		t.Errorf("bin/su = %+v", sys)
	}
	b := make([]byte, 64)
	if n, err := unix.Getxattr(filepath.Join(top, "bin/bind"), "security.capability", b); err != nil || string(b[:n]) != capability {
		t.Errorf("capabilities of bin/bind = %q, %v", b[:max(n, 0)], err)
	}
	if _, err := unix.Getxattr(filepath.Join(top, "bin/bind"), "trusted.overlay.redirect", b); err == nil {
		t.Error("an image speaks to overlayfs")
	}
	if st, err := os.Stat(filepath.Join(img.Layers[0], "etc")); err != nil || !st.ModTime().Equal(then) {
		t.Errorf("time of a folder = %v, %v, want that of the image", st.ModTime(), err)
	}
}

// Two kinds of image need special care: overlayfs refuses the same layer twice, and ignores an
// opaque mark on a layer's root.
func TestLayersThatOverlayfsCannotTake(t *testing.T) {
	t.Parallel()
	a, b := layer(t, pack(t, file("a", "a"), file("x", "a"))), layer(t, pack(t, file("b", "b"), file("x", "b"), file(".wh.a", "")))
	srv, s := serve(t), open(t)
	img := get(t, s, srv.push("repeated", build(t, v1.Config{}, a, b, a)))
	if got := merged(t, img.Layers); !maps.Equal(got, map[string]string{"a": "a", "b": "b", "x": "a"}) {
		t.Errorf("an image with a layer twice = %v", got)
	}
	img = get(t, s, srv.push("opaque", build(t, v1.Config{}, a, layer(t, pack(t, file(".wh..wh..opq", ""), file("new", "1"))))))
	if got := merged(t, img.Layers); !maps.Equal(got, map[string]string{"new": "1"}) {
		t.Errorf("an image whose upper layer hides all below = %v", got)
	}
}
