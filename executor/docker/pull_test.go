package docker_test

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	mock "github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// registryWith starts a registry with the image app:1, and returns its address. From then on, front
// gets each request first. The registry answers unless front returns true.
func registryWith(t *testing.T, front func(http.ResponseWriter, *http.Request) bool) string {
	t.Helper()
	var pushed atomic.Bool
	inner := mock.New(mock.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !pushed.Load() || !front(w, r) {
			inner.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	host := strings.TrimPrefix(server.URL, "http://")
	img, err := random.Image(100, 1)
	if err != nil {
		t.Fatal(err)
	}
	tag, err := name.NewTag(host + "/app:1")
	if err == nil {
		err = remote.Write(tag, img, remote.WithTransport(server.Client().Transport))
	}
	if err != nil {
		t.Fatal(err)
	}
	pushed.Store(true)
	return host
}

func startImage(t *testing.T, e executor.Executor, image string) error {
	_, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: image, Command: []string{"true"}}})
	return err
}

// TestRetryAfter checks that Warden does not ask the real engine to pull while a registry's rate
// limit lasts. The engine does not pass on the Retry-After header.
func TestRetryAfter(t *testing.T) {
	t.Parallel()
	e := engineLab(t).executor(t, tasksDir(t))
	var requests atomic.Int64
	host := registryWith(t, func(w http.ResponseWriter, r *http.Request) bool {
		if requests.Add(1); r.URL.Path == "/v2/" {
			return false
		}
		w.Header().Set("Retry-After", "1800")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	var first int64
	for i := range 3 {
		err := startImage(t, e, fmt.Sprint(host, "/app", i))
		if text := fmt.Sprint(err); warden.CodeOf(err) != warden.CodeUnavailable ||
			!strings.Contains(text, "limits the number") || !strings.Contains(text, "the next attempt is in") {
			t.Errorf("Start() = %v, want the limit and the pause", err)
		}
		if i == 0 {
			first = requests.Load()
		}
	}
	if n := requests.Load(); n != first {
		t.Errorf("two more tasks made %d requests during the limit", n-first)
	}
}

// TestBlockedDownloads checks that the error names the host that refuses the downloads. Each
// attempt of the engine counts against the registry's quota, so the engine must try again only when
// Warden itself can download.
func TestBlockedDownloads(t *testing.T) {
	t.Parallel()
	e, f := openFake(t)
	firewall := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer firewall.Close()
	var pulls atomic.Int64
	var mended atomic.Bool
	host := registryWith(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/manifests/") {
			pulls.Add(1)
		}
		blocked := strings.Contains(r.URL.Path, "/blobs/") && !mended.Load()
		if blocked {
			http.Redirect(w, r, firewall.URL, http.StatusTemporaryRedirect)
		}
		return blocked
	})
	f.change(func() {
		f.pulls = []string{`{"status":"Pulling fs layer"}` + "\n" + `{"errorDetail":{"message":"denied: <html>"},"error":"x"}`, ""}
	})
	var replicas sync.WaitGroup
	for range 3 {
		replicas.Go(func() {
			want := strings.TrimPrefix(firewall.URL, "http://") + ", or a firewall before it, refuses"
			if err := startImage(t, e, host+"/app:1"); warden.CodeOf(err) != warden.CodeUnavailable || !strings.Contains(err.Error(), want) {
				t.Errorf("Start() = %v, want %q", err, want)
			}
		})
	}
	replicas.Wait()
	mended.Store(true)
	err := startImage(t, e, host+"/app:1")
	f.change(func() {
		if f.pulled != 1 || pulls.Load() != 1 {
			t.Errorf("Start() = %v; the engine pulled %d images, and Warden downloaded %d manifests, want 1 and 1", err, f.pulled, pulls.Load())
		}
	})
}

// TestFullEngineMakesRoom checks a pull that runs out of space. Warden removes the images that it
// may remove, and repeats the pull only if it has removed one.
func TestFullEngineMakesRoom(t *testing.T) {
	t.Parallel()
	const full = `{"errorDetail":{"message":"failed to register layer: write /x: no space left on device"},"error":"x"}`
	for _, tags := range [][]string{nil, {"nginx:mine"}} {
		e, f := openFake(t)
		f.change(func() { f.pulls = []string{""} })
		_ = startImage(t, e, pulledByDigest) // The fake engine runs no container.
		f.change(func() { f.pulls, f.tags, f.lacks = []string{full, ""}, tags, "large" })
		err := startImage(t, e, "127.0.0.1:5999/large")
		f.change(func() {
			if may := tags == nil; f.removed != may || (f.pulled == 2) != may || !may && !strings.Contains(err.Error(), "disk is full") {
				t.Errorf("Start() beside an image with the tags %q = %v; removed: %t; pulled: %d", tags, err, f.removed, f.pulled)
			}
		})
	}
}
