package dockerclients

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	ggcr "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"warden/internal/netns"
	"warden/test/bed"
)

const (
	// registryAddress is where each host finds the registry, on its own loopback device.
	registryAddress = "127.0.0.1:5999"
	// appImage has BusyBox. The tags 1 and 2 differ in the variable VERSION.
	appImage = registryAddress + "/app"
)

// app is the command of appImage. It prints one line, and serves its host name at /index.html and
// one metric at /metrics on port 8000.
const app = `trap 'exit 0' TERM
echo "version $VERSION"
cd /tmp && hostname >index.html && echo "app_version $VERSION" >metrics
httpd -f -p 8000 & wait`

func appConfig(version string) v1.Config {
	return v1.Config{Cmd: []string{"sh", "-c", app}, Env: []string{"PATH=/bin", "VERSION=" + version}}
}

// registry is a real registry in the test's process.
type registry struct{ http.Handler }

func newRegistry(t *testing.T) *registry {
	t.Helper()
	need(t, "busybox", "busybox-static")
	r := &registry{ggcr.New(ggcr.Logger(log.New(io.Discard, "", 0)))}
	for _, version := range []string{"1", "2"} {
		r.push(t, appImage+":"+version, appConfig(version), "busybox")
	}
	return r
}

// serve makes the registry listen on these hosts until the test ends.
func (r *registry) serve(t *testing.T, hosts ...*bed.Host) {
	t.Helper()
	server := &http.Server{Handler: r}
	t.Cleanup(func() { server.Close() })
	for _, h := range hosts {
		var l net.Listener
		if err := netns.Do(networkOf(h), func() (err error) {
			l, err = net.Listen("tcp4", registryAddress)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		go func() { _ = server.Serve(l) }() // ends with the server
	}
}

// networkOf returns the path of a host's network namespace.
func networkOf(h *bed.Host) string { return filepath.Join(filepath.Dir(h.Root()), "ns/net") }

// RoundTrip passes a request directly to the registry's handler.
func (r *registry) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Body == nil {
		req.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	r.ServeHTTP(w, req)
	answer := w.Result()
	answer.Request = req
	return answer, nil
}

// push stores an index with one image, which has one program of this machine in /bin.
func (r *registry) push(t *testing.T, image string, config v1.Config, program string) {
	t.Helper()
	files := rootOf(t, program)
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil },
		tarball.WithCompressionLevel(0), tarball.WithCompressedCaching)
	if err != nil {
		t.Fatal(err)
	}
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}, Config: config})
	if err == nil {
		img, err = mutate.AppendLayers(img, layer)
	}
	ref, refErr := name.ParseReference(image)
	if err = errors.Join(err, refErr); err == nil {
		index := mutate.AppendManifests(mutate.IndexMediaType(empty.Index, types.DockerManifestList),
			mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: runtime.GOARCH}}})
		err = remote.WriteIndex(ref, index, remote.WithTransport(r))
	}
	if err != nil {
		t.Fatalf("pushing %s: %v", image, err)
	}
}

// rootOf returns a tar file with a program and the libraries that the program needs.
func rootOf(t *testing.T, program string) []byte {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	add := func(name, from string) {
		content, readErr := os.ReadFile(from)
		headerErr := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))})
		_, writeErr := w.Write(content)
		err = errors.Join(err, readErr, headerErr, writeErr)
	}
	err = w.WriteHeader(&tar.Header{Name: "tmp/", Typeflag: tar.TypeDir, Mode: 0o1777})
	add("bin/"+filepath.Base(path), path)
	libraries, _ := exec.Command("ldd", path).Output() // ldd fails for a static program.
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
		add(library[1:], library)
	}
	if program == "busybox" {
		for applet := range strings.FieldsSeq("sh cat false hostname httpd ls sleep stat stty true wget") {
			err = errors.Join(err, w.WriteHeader(&tar.Header{Name: "bin/" + applet, Typeflag: tar.TypeSymlink, Linkname: "busybox"}))
		}
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatalf("packing %s: %v", program, err)
	}
	return b.Bytes()
}
