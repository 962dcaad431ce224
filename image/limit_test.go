package image_test

import (
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"warden"
	"warden/image"
)

// front puts f before the registry. The registry answers unless f returns true.
func (s *server) front(f func(http.ResponseWriter, *http.Request) bool) {
	inner := s.http
	s.http = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !f(w, r) {
			inner.ServeHTTP(w, r)
		}
	})
}

// While a Retry-After lasts, neither a node nor a manager asks the registry, for any image.
func TestRetryAfter(t *testing.T) {
	t.Parallel()
	then := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC) // The registry's clock is wrong.
	for _, c := range []struct {
		status      int
		after, says string
	}{
		{429, "1800", "limits the number of pulls"},
		{429, "99999999999999999999999", "limits the number of pulls"},
		{503, then.Add(30 * time.Minute).Format(http.TimeFormat), "is busy (HTTP status 503)"},
	} {
		srv, s, manager := serve(t), open(t), &image.Client{}
		has := srv.push("has:1", simple(t, file("app", "x")))
		get(t, s, has)
		var requests atomic.Int64
		srv.front(func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path == "/v2/" {
				return false
			}
			requests.Add(1)
			w.Header().Set("Date", then.Format(http.TimeFormat))
			w.Header().Set("Retry-After", c.after)
			w.WriteHeader(c.status)
			return true
		})
		for i := range 3 {
			ref := fmt.Sprint(srv.host, "/app", i)
			_, pulled := s.Get(t.Context(), ref, login())
			_, _, resolved := manager.Resolve(t.Context(), ref, login())
			for _, err := range []error{pulled, resolved, get(t, s, has).Unconfirmed} {
				if text := fmt.Sprint(err); warden.CodeOf(err) != warden.CodeUnavailable ||
					!strings.Contains(text, srv.host+": it "+c.says+"; the next attempt is in") {
					t.Errorf("Retry-After %s: the error is %v, want %q and the pause", c.after, err, c.says)
				}
			}
		}
		if n := requests.Load(); n != 2 {
			t.Errorf("Retry-After %s: %d requests, want one of the node and one of the manager", c.after, n)
		}
	}
}

// A pull waits until a short Retry-After has passed, even in the middle of a download.
func TestShortRetryAfter(t *testing.T) {
	t.Parallel()
	content, err := random.Layer(2<<20, "application/vnd.docker.image.rootfs.diff.tar.gzip")
	if err != nil {
		t.Fatal(err)
	}
	srv := serve(t)
	ref := srv.push("app", build(t, v1.Config{}, content))
	srv.cut(1<<20, 1, true)
	var until atomic.Pointer[time.Time]
	var manifests, ranges atomic.Int64
	srv.front(func(w http.ResponseWriter, r *http.Request) bool {
		if end := until.Load(); end != nil && time.Now().Before(*end) {
			t.Errorf("%s %s comes %s before the limit ends", r.Method, r.URL.Path, time.Until(*end))
		}
		if strings.Contains(r.URL.Path, "/manifests/") && manifests.Add(1) == 1 || r.Header.Get("Range") != "" && ranges.Add(1) == 1 {
			until.Store(new(time.Now().Add(2 * time.Second)))
			w.Header().Set("Retry-After", "2")
			w.WriteHeader(http.StatusTooManyRequests)
			return true
		}
		return false
	})
	if get(t, open(t), ref); ranges.Load() != 2 {
		t.Errorf("the download was resumed with %d requests, want 2", ranges.Load())
	}
}

// If only the downloads of blobs fail, the error names the host that serves the blobs. Later
// attempts do not download the manifests again.
func TestBlockedDownloads(t *testing.T) {
	t.Parallel()
	firewall := listen(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>blocked", http.StatusForbidden) })
	for storage, says := range map[string]string{firewall: ", or a firewall before it, refuses", "127.0.0.1:5999": ": it cannot be reached"} {
		t.Run(says, func(t *testing.T) {
			t.Parallel()
			srv, s := serve(t), open(t)
			ref := srv.pushIndex("app:1", index(t, "linux/"+runtime.GOARCH))
			var pulls atomic.Int64
			var mended atomic.Bool
			srv.front(func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/manifests/") {
					pulls.Add(1)
				}
				if !strings.Contains(r.URL.Path, "/app/blobs/") || mended.Load() {
					return false
				}
				http.Redirect(w, r, "https://"+storage+"/blob?signature=canary", http.StatusTemporaryRedirect)
				return true
			})
			for range 2 {
				_, err := s.Get(t.Context(), ref, login())
				if text := fmt.Sprint(err, warden.HintOf(err)); !strings.Contains(text, "it has the image, but the download failed: "+storage+says) ||
					strings.Contains(text, "name") || strings.Contains(text, "canary") {
					t.Errorf("Get() = %s, want the host %s, and neither the image's name as the cause nor the URL", text, storage)
				}
			}
			mended.Store(true)
			if get(t, s, ref); pulls.Load() != 2 {
				t.Errorf("3 attempts downloaded %d manifests, want the index and the image's manifest once", pulls.Load())
			}
		})
	}
}

// After a failed pull, the store keeps the manifest. It must still notice that the tag has moved.
func TestTagMovesAfterAFailure(t *testing.T) {
	t.Parallel()
	srv, s := serve(t), open(t)
	ref := srv.push("app:1", simple(t, file("../x", "")))
	if _, err := s.Get(t.Context(), ref, login()); err == nil {
		t.Fatal("Get() of a bad image = nil")
	}
	srv.push("app:1", simple(t, file("app", "mended")))
	if got := tree(t, get(t, s, ref).Layers[0])["app"]; got != "mended" {
		t.Errorf("Get() = the image %q, want the new one", got)
	}
}

// Neither a missing image nor a broken one delays the pull of another image. The missing image can
// be pulled as soon as it is pushed.
func TestMissingImageHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	srv, s := serve(t), open(t)
	broken := srv.push("broken:1", simple(t, file("app", "broken")))
	srv.front(func(w http.ResponseWriter, r *http.Request) bool {
		lacks := strings.Contains(r.URL.Path, "/broken/blobs/")
		if lacks {
			w.WriteHeader(http.StatusNotFound)
		}
		return lacks
	})
	for range 10 {
		if _, err := s.Get(t.Context(), srv.host+"/late:1", login()); warden.CodeOf(err) != warden.CodeNotFound ||
			strings.Contains(err.Error(), "next attempt") {
			t.Fatalf("Get() of a missing image = %v", err)
		}
	}
	if _, err := s.Get(t.Context(), broken, login()); !strings.Contains(fmt.Sprint(err), "lacks a part of the image") {
		t.Errorf("Get() of an image without its layers = %v", err)
	}
	get(t, s, srv.push("late:1", simple(t, file("app", "late"))))
}
