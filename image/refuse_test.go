package image_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/sys/unix"

	"warden"
)

// terabyte is the start of a layer that has a file of one.
func terabyte(t *testing.T) []byte {
	var b bytes.Buffer
	if err := tar.NewWriter(&b).WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "big", Size: 1 << 40}); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A layer that cannot be is refused with its number, the file and the cause, and leaves nothing.
func TestRefusedLayers(t *testing.T) {
	t.Parallel()
	deep := strings.Repeat("d/", 300)
	many := make([]fileHeader, 1001)
	for i := range many {
		many[i] = file(fmt.Sprint(i), "")
	}
	srv := serve(t)
	for name, c := range map[string]struct {
		layer []byte
		code  warden.Code
		want  string
	}{
		"above the root":         {pack(t, file("../x", "1")), warden.CodeInvalid, "../x: it leaves the image's root"},
		"above by a way":         {pack(t, file("/a/../../x", "1")), warden.CodeInvalid, "it leaves the image's root"},
		"hard link out":          {pack(t, hardlink("x", "../../etc/shadow")), warden.CodeInvalid, "x: it is a hard link to ../../etc/shadow, which leaves"},
		"hard link to nothing":   {pack(t, hardlink("x", "etc/shadow")), warden.CodeInvalid, "x: it is a hard link to etc/shadow, which the layer does not have"},
		"hard link over a link":  {pack(t, symlink("e", "/etc"), hardlink("x", "e/shadow")), warden.CodeInvalid, "which the layer does not have"},
		"below a file":           {pack(t, file("a", "1"), file("a/b", "1")), warden.CodeInvalid, "a/b: it is below a, which is no folder"},
		"below a dangling link":  {pack(t, symlink("a", "b"), file("a/b", "1")), warden.CodeInvalid, "a/b: it is below a, which is no folder"},
		"links in a circle":      {pack(t, symlink("a", "b"), symlink("b", "a"), file("a/b", "1")), warden.CodeInvalid, "too many levels of symbolic links"},
		"deep":                   {pack(t, file(deep+"x", "1")), warden.CodeInvalid, "it is 300 folders deep; the limit is 256"},
		"long path":              {pack(t, file(strings.Repeat(strings.Repeat("l", 200)+"/", 25)+"x", "1")), warden.CodeInvalid, "its path has 5026 bytes; the limit is 4095"},
		"long name":              {pack(t, file(strings.Repeat("l", 256), "1")), warden.CodeInvalid, "file name too long"},
		"terabyte":               {terabyte(t), warden.CodeTooLarge, "big: with this file of 1099511627776 bytes, the layer has more than 1048576"},
		"too much in small ones": {pack(t, file("a", strings.Repeat("x", 1<<19)), file("b", strings.Repeat("x", 1<<19)), file("c", "1")), warden.CodeTooLarge, "c: with this file of 1 bytes"},
		"too many files":         {pack(t, many...), warden.CodeTooLarge, "it has more than 1000 files"},
		"goes on after its end":  {append(pack(t), make([]byte, 17<<20)...), warden.CodeTooLarge, "it goes on without a file"},
		"no tar":                 {[]byte(strings.Repeat("no tar archive", 100)), warden.CodeCorrupt, "it is damaged, or no tar archive"},
		"cut":                    {pack(t, file("a", strings.Repeat("x", 5000)))[:2000], warden.CodeCorrupt, "a: it is damaged, or no tar archive: unexpected EOF"},
		"a root that is a file":  {pack(t, symlink(".", "/etc")), warden.CodeInvalid, "root must be a folder"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "images")
			s := reopen(t, dir)
			s.SetBounds(1<<20, 1000, 1<<30)
			ref := srv.push("bad", build(t, v1.Config{}, layer(t, pack(t, file("good", ""))), layer(t, c.layer)))
			_, err := s.Get(t.Context(), ref, login())
			if warden.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "getting image "+ref+": layer 2 of 2, sha256:") {
				t.Errorf("Get = %s: %v, want %s: the image, the layer and %q", warden.CodeOf(err), err, c.code, c.want)
			}
			if left := leftover(t, dir); len(left) > 0 {
				t.Errorf("%q are left", left)
			}
		})
	}
}

// Links inside of a layer are followed as a task would follow them, and never out of the layer.
func TestLinksStayInside(t *testing.T) {
	t.Parallel()
	outside := t.TempDir()
	srv := serve(t)
	img := get(t, open(t), srv.push("links", simple(t, symlink("abs", outside), folder(strings.TrimPrefix(outside, "/")), file("abs/x", "1"), symlink("up", "a/.."), folder("a"), file("up/y", "2"))))
	if left, err := os.ReadDir(outside); err != nil || len(left) > 0 {
		t.Errorf("the layer wrote %v, %v on the host", left, err)
	}
	all := tree(t, img.Layers[0])
	if all[strings.TrimPrefix(outside, "/")+"/x"] != "1" || all["y"] != "2" {
		t.Errorf("files = %v, want them where a task finds them", all)
	}
}

// Each part of an image is refused if it does not match its digest.
func TestWrongDigests(t *testing.T) {
	t.Parallel()
	good, evil := pack(t, file("app", "good")), pack(t, file("app", "evil"))
	img := build(t, v1.Config{}, layer(t, good))
	m, err := img.Manifest()
	if err != nil {
		t.Fatal(err)
	}
	top, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}
	srv := serve(t)
	pinned := srv.push("damaged", img) + "@" + top.String()
	right := srv.http
	for part, digest := range map[string]v1.Hash{"manifest": top, "configuration": m.Config.Digest, "layer 1 of 1": m.Layers[0].Digest} {
		refs := save(t, img)[3:5]
		blob := filepath.Join(strings.TrimPrefix(refs[0], "oci:"), "blobs", "sha256", digest.Hex)
		b, err := os.ReadFile(blob)
		if err != nil {
			t.Fatal(err)
		}
		b = append(b, '\n') // it means the same
		if err := os.WriteFile(blob, b, 0o600); err != nil {
			t.Fatal(err)
		}
		srv.http = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, digest.String()) {
				w.Header().Set("Content-Type", string(m.MediaType))
				w.Write(b)
				return
			}
			right.ServeHTTP(w, r)
		})
		for _, ref := range append(refs, pinned) {
			if _, err := open(t).Get(t.Context(), ref, login()); warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(err.Error(), part) || !strings.Contains(err.Error(), "digest") {
				t.Errorf("Get(%s) with another %s = %s: %v", ref, part, warden.CodeOf(err), err)
			}
		}
	}
	srv.http = right
	// A registry whose layer has the digest of the manifest, and not that of the configuration.
	lying, err := mutate.Append(img, mutate.Addendum{Layer: static.NewLayer(evil, types.DockerLayer)})
	if err != nil {
		t.Fatal(err)
	}
	ref := srv.push("lying", lying)
	if _, err := open(t).Get(t.Context(), ref, login()); err != nil {
		t.Errorf("Get = %v, want the right image", err)
	}
	srv.http = swapped(srv.http, evil)
	if _, err := open(t).Get(t.Context(), ref, login()); warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(err.Error(), "digest") {
		t.Errorf("Get from a registry that sends something else = %v", err)
	}
}

// An image that is missing, unreachable or no program gives an error with the reference and the
// cause.
func TestRefusedImages(t *testing.T) {
	t.Parallel()
	srv := serve(t)
	dir := t.TempDir()
	text := filepath.Join(dir, "text")
	if err := os.WriteFile(text, []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	chart := mutate.ConfigMediaType(simple(t, file("a", "")), "application/vnd.cncf.helm.config.v1+json")
	for ref, want := range map[string]struct {
		code warden.Code
		text string
	}{
		srv.push("chart", chart):                 {warden.CodeInvalid, `it is no image of a program, but "application/vnd.cncf.helm.config.v1+json"`},
		srv.push("empty", build(t, v1.Config{})): {warden.CodeInvalid, "it has no files"},
		srv.host + "/none:1":                     {warden.CodeNotFound, "it does not have the image"},
		"docker-archive:" + dir + "/none":        {warden.CodeNotFound, "this node has no file " + dir + "/none"},
		"oci:" + dir + "/none":                   {warden.CodeNotFound, "this node has no folder " + dir + "/none"},
		"docker-archive:" + text:                 {warden.CodeCorrupt, "no tar archive"},
		"docker-archive:" + dir:                  {warden.CodeInvalid, "is not a regular file"},
		"oci-archive:/dev/zero":                  {warden.CodeInvalid, "is not a regular file"},
		"oci:" + dir:                             {warden.CodeInvalid, "there is no index.json in it"},
		"127.0.0.1:1/app":                        {warden.CodeUnavailable, "it cannot be reached"},
	} {
		_, err := open(t).Get(t.Context(), ref, login())
		if warden.CodeOf(err) != want.code || !strings.Contains(err.Error(), want.text) || !strings.Contains(err.Error(), ref) {
			t.Errorf("Get(%s) = %s: %v, want %s: %s", ref, warden.CodeOf(err), err, want.code, want.text)
		}
	}
}

// A faulty image gives the same error from every kind of source.
func TestRefusedFromAnywhere(t *testing.T) {
	t.Parallel()
	srv := serve(t)
	var layers []v1.Layer
	for i := range 257 {
		layers = append(layers, layer(t, pack(t, file(fmt.Sprint(i), ""))))
	}
	foreign := simple(t, file("a", ""))
	config, err := foreign.ConfigFile()
	if err == nil {
		config = config.DeepCopy()
		config.Architecture = "s390x"
		foreign, err = mutate.ConfigFile(foreign, config)
	}
	if err != nil {
		t.Fatal(err)
	}
	nothing := strings.Repeat("\x00", 1<<18)
	for name, c := range map[string]struct {
		img  v1.Image
		code warden.Code
		want string
	}{
		"out":      {simple(t, file("../x", "1")), warden.CodeInvalid, "layer 1 of 1, sha256:"},
		"long":     {simple(t, file(strings.Repeat("l", 256), "1")), warden.CodeInvalid, "file name too long"},
		"big":      {build(t, v1.Config{}, layer(t, terabyte(t))), warden.CodeTooLarge, "big: with this file of 1099511627776 bytes"},
		"zeros":    {simple(t, file("a", nothing), file("b", nothing), file("c", nothing)), warden.CodeTooLarge, "it expands to more than 200 times its size"},
		"no tar":   {build(t, v1.Config{}, layer(t, []byte(strings.Repeat("no tar archive", 100)))), warden.CodeCorrupt, "it is damaged, or no tar archive"},
		"platform": {foreign, warden.CodeUnsupported, "it is for linux/s390x; this node runs linux/" + runtime.GOARCH},
		"layers":   {build(t, v1.Config{}, layers...), warden.CodeTooLarge, "it has 257 layers; the limit is 256"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			s.SetBounds(1<<20, 1000, 1<<18)
			for _, ref := range append(save(t, c.img), srv.push(strings.ReplaceAll(name, " ", ""), c.img)) {
				if _, err := s.Get(t.Context(), ref, login()); warden.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), ref) {
					t.Errorf("Get(%s) = %s: %v, want %s: %s", ref, warden.CodeOf(err), err, c.code, c.want)
				}
			}
		})
	}
}

// Zeros of a file take no room on the disk, and are there.
func TestHoles(t *testing.T) {
	t.Parallel()
	zeros := strings.Repeat("\x00", 1<<20)
	content := "start" + zeros + "middle" + zeros
	img := get(t, open(t), save(t, simple(t, file("holes", content)))[0])
	path := filepath.Join(img.Layers[0], "holes")
	var st unix.Stat_t
	if got, err := os.ReadFile(path); err != nil || string(got) != content || unix.Stat(path, &st) != nil || st.Blocks*512 > 1<<18 {
		t.Errorf("the file has %d bytes, %v, and takes %d on disk", len(got), err, st.Blocks*512)
	}
}
