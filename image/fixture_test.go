package image_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"warden/image"
	"warden/internal/sensitive"
)

// then is the time of all files that tests pack.
var then = time.Unix(1_700_000_000, 0)

type fileHeader = tar.Header

// handler calls f when a layer or configuration is asked for, before inner answers.
func handler(f func(), inner http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
			f()
		}
		inner.ServeHTTP(w, r)
	})
}

// file is a regular file of a layer; link, folder and the like are below it.
func file(name, content string) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(content)), PAXRecords: map[string]string{"TEST.content": content}}
}

func folder(name string) tar.Header {
	return tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755}
}
func symlink(name, to string) tar.Header {
	return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to, Mode: 0o777}
}
func hardlink(name, to string) tar.Header {
	return tar.Header{Typeflag: tar.TypeLink, Name: name, Linkname: to, Mode: 0o644}
}

// pack makes the tar archive of a layer.
func pack(t testing.TB, files ...tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range files {
		content := h.PAXRecords["TEST.content"]
		delete(h.PAXRecords, "TEST.content")
		if h.ModTime.IsZero() {
			h.ModTime = then
		}
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func layer(t testing.TB, packed []byte) v1.Layer {
	t.Helper()
	l, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed)), nil })
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// build makes an image for this platform.
func build(t testing.TB, c v1.Config, layers ...v1.Layer) v1.Image {
	t.Helper()
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, Config: c, RootFS: v1.RootFS{Type: "layers"}})
	if err == nil {
		img, err = mutate.AppendLayers(img, layers...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func simple(t testing.TB, files ...tar.Header) v1.Image {
	t.Helper()
	return build(t, v1.Config{Cmd: []string{"/app"}}, layer(t, pack(t, files...)))
}

const user, password = "ci", "canary-of-the-registry"

func login() sensitive.Login {
	return sensitive.Login{User: user, Password: sensitive.New([]byte(password))}
}

// server is a registry with TLS and a password on loopback.
type server struct {
	host string
	http http.Handler // what answers; tests put themselves in front
	t    testing.TB
}

func serve(t testing.TB) *server {
	t.Helper()
	s := &server{t: t, http: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
	h := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if u, p, _ := r.BasicAuth(); u != user || p != password {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			// some registries repeat what they got
			http.Error(w, "who are you, "+r.Header.Get("Authorization")+"?", http.StatusUnauthorized)
			return
		}
		s.http.ServeHTTP(w, r)
	}))
	h.Config.ErrorLog = log.New(io.Discard, "", 0)
	h.StartTLS()
	t.Cleanup(func() { image.CloseConnections(); h.Close() })
	s.host = strings.TrimPrefix(h.URL, "https://")
	return s
}

// push stores an image and returns its reference.
func (s *server) push(repository string, img v1.Image) string {
	s.t.Helper()
	ref, err := name.ParseReference(s.host + "/" + repository)
	if err == nil {
		err = remote.Write(ref, img, s.auth()...)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return ref.String()
}

func (s *server) auth() []remote.Option {
	tr := remote.DefaultTransport.(*http.Transport).Clone()
	s.t.Cleanup(tr.CloseIdleConnections)
	return []remote.Option{remote.WithAuth(&authn.Basic{Username: user, Password: password}), remote.WithTransport(tr)}
}

// needRoot skips a test that opens a store, unless it runs as root.
func needRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: layers have trusted attributes")
	}
}

// open opens a store of its own.
func open(t testing.TB) *image.Store {
	t.Helper()
	return reopen(t, filepath.Join(t.TempDir(), "images"))
}

func reopen(t testing.TB, dir string) *image.Store {
	t.Helper()
	needRoot(t)
	s, err := image.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// get returns an image that is closed with the test.
func get(t testing.TB, s *image.Store, ref string) *image.Image {
	t.Helper()
	img, err := s.Get(t.Context(), ref, login())
	if err != nil {
		t.Fatalf("Get(%s) = %v", ref, err)
	}
	t.Cleanup(func() { img.Close() })
	return img
}

// tree lists what is below a folder, with the content of files and the targets of symlinks.
func tree(t testing.TB, root string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || path == root {
			return nil
		}
		name, what := strings.TrimPrefix(path, root+"/"), ""
		switch d.Type() {
		case fs.ModeDir:
			what = "folder"
		case fs.ModeSymlink:
			target, _ := os.Readlink(path)
			what = "-> " + target
		case 0:
			b, rerr := os.ReadFile(path)
			what, err = string(b), errors.Join(err, rerr)
		default:
			what = d.Type().String()
		}
		all[name] = what
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
