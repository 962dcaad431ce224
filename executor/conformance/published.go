package conformance

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"warden"
	"warden/executor"
	"warden/internal/cpulevel"
)

// RunPublished checks that an executor pulls and runs an image with the oddities that published
// images have, and runs it again when its registry demands a login. h.Named, if set, is told the
// image's name. unpacks is true if the executor unpacks layers itself; a Docker Engine's storage
// driver decides on its own what an implied folder inherits.
func RunPublished(t *testing.T, e executor.Executor, h Host, unpacks bool) {
	s := suite{Host: h, e: e}
	locked := make(chan struct{})
	inner := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		select {
		case <-locked:
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		default:
			inner.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	ref := strings.TrimPrefix(server.URL, "http://") + "/warden-test-published:1"
	publish(t, ref)
	if s.Named != nil {
		ref = s.Named(t, ref)
	}
	run := func(edition uint32, script, want string) {
		t.Helper()
		spec := s.ordinary(ref, "/bin/sh", "-c", script)
		spec.Container.Edition, spec.Container.User = edition, "1234"
		task := s.finish(t, spec)
		if out, errs := output(t, task); out != want {
			t.Errorf("in edition %d, %q printed %q, want %q\n%s", edition, script, out, want, errs)
		}
	}
	run(warden.FirstEdition, `. /npm/link; test -w /npm/index || echo protected`, "from npm\nprotected\n")
	close(locked)
	const sticky = `test -k /tmp && echo x >/tmp/new && echo sticky || echo plain`
	if unpacks {
		run(warden.FirstEdition, sticky, "sticky\n")
		run(0, sticky, "plain\n")
	} else {
		run(0, "echo again", "again\n")
	}
}

// publish pushes an image that has a shell and these oddities: a file of a high uid and gid, a
// symlink with too many "..", and a layer that only implies /tmp. Its configuration names another
// architecture than its index. On amd64, the index offers only the level v2.
func publish(t *testing.T, ref string) {
	t.Helper()
	libraries, err := exec.CommandContext(t.Context(), "ldd", "/bin/sh").Output()
	if err != nil {
		t.Fatalf("ldd: %v", err)
	}
	shell := []entry{{tar.Header{Typeflag: tar.TypeDir, Name: "tmp/", Mode: 0o1777}, nil}}
	for _, path := range append(strings.Fields(string(libraries)), "/bin/sh") {
		if content, err := os.ReadFile(path); err == nil && strings.HasPrefix(path, "/") {
			shell = append(shell, entry{tar.Header{Name: path[1:], Mode: 0o755}, content})
		}
	}
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: "s390x", RootFS: v1.RootFS{Type: "layers"}})
	if err == nil {
		img, err = mutate.AppendLayers(img, packLayer(t, shell...), packLayer(t,
			entry{tar.Header{Name: "npm/index", Mode: 0o664, Uid: 718322462, Gid: 454177323}, []byte("echo from npm\n")},
			entry{tar.Header{Typeflag: tar.TypeSymlink, Name: "npm/link", Linkname: "../../npm/index"}, nil},
			entry{tar.Header{Name: "tmp/" + warden.NewID(), Mode: 0o644}, nil}))
	}
	must(t, err)
	platform := &v1.Platform{OS: "linux", Architecture: runtime.GOARCH}
	if len(cpulevel.Variants()) > 1 {
		platform.Variant = "v2"
	}
	index := mutate.AppendManifests(mutate.IndexMediaType(empty.Index, types.DockerManifestList), mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: platform}})
	tag, err := name.NewTag(ref)
	if err == nil {
		err = remote.WriteIndex(tag, index, remote.WithContext(t.Context()))
	}
	must(t, err)
}

// entry is a file of a layer.
type entry struct {
	tar.Header
	content []byte
}

func packLayer(t *testing.T, entries ...entry) v1.Layer {
	t.Helper()
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, e := range entries {
		e.Size = int64(len(e.content))
		err := w.WriteHeader(&e.Header)
		if _, werr := w.Write(e.content); errors.Join(err, werr) != nil {
			t.Fatal(err, werr)
		}
	}
	must(t, w.Close())
	l, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed.Bytes())), nil }, tarball.WithCompressedCaching)
	must(t, err)
	return l
}
