package image_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"warden"
	"warden/image"
	"warden/internal/sensitive"
)

// listen serves h with TLS on loopback, without a password, and returns the host.
func listen(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(func() { image.CloseConnections(); s.Close() })
	return strings.TrimPrefix(s.URL, "https://")
}

// A tag that the node has costs no pull, and the node's copy runs if the registry withholds the
// tag.
func TestTagsAreAskedWithHEAD(t *testing.T) {
	t.Parallel()
	own := "linux/" + runtime.GOARCH
	srv, dir := serve(t), filepath.Join(t.TempDir(), "images")
	ref := srv.pushIndex("app:1", index(t, own))
	var pulls, onHead, onAll atomic.Int64
	inner := srv.http
	srv.http = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch manifest := strings.HasSuffix(r.URL.Path, "/manifests/1"); {
		case manifest && onAll.Load() != 0:
			w.WriteHeader(int(onAll.Load()))
		case manifest && r.Method == http.MethodHead && onHead.Load() != 0:
			w.WriteHeader(int(onHead.Load()))
		case manifest && r.Method == http.MethodGet:
			pulls.Add(1)
			fallthrough
		default:
			inner.ServeHTTP(w, r)
		}
	})
	s := reopen(t, dir)
	var replicas sync.WaitGroup
	for range 4 {
		replicas.Go(func() {
			if img, err := s.Get(t.Context(), ref, login()); err != nil || img.Close() != nil {
				t.Error(err)
			}
		})
	}
	replicas.Wait()
	s.Close()
	s = reopen(t, dir)
	first := get(t, s, ref)
	if all, _ := s.List(); pulls.Load() != 1 || first.Unconfirmed != nil || !slices.Equal(all[0].Names, []string{ref}) {
		t.Errorf("5 starts took %d pulls (%v) and left %+v, want one pull and one name", pulls.Load(), first.Unconfirmed, all)
	}

	for _, status := range []int64{401, 403, 404, 429} {
		onAll.Store(status)
		if img := get(t, s, ref); img.Digest != first.Digest || img.Unconfirmed == nil {
			t.Errorf("status %d: Get = %s, %v, want the copy and the reason", status, img.Digest, img.Unconfirmed)
		}
	}
	onAll.Store(0)
	s.Close()
	s = reopen(t, dir) // ends the pause after the status 429
	if img, err := s.Get(t.Context(), ref, sensitive.Login{}); err != nil || warden.CodeOf(img.Unconfirmed) != warden.CodeDenied || img.Close() != nil {
		t.Errorf("Get after a logout = %+v, %v, want the copy", img, err)
	}

	// A moved tag is noticed, also at a registry that refuses HEAD or answers it without a digest.
	for _, status := range []int64{0, 200, 403, 405} {
		onHead.Store(0)
		srv.push("app:1", simple(t, file("app", fmt.Sprint(status))))
		onHead.Store(status)
		if got := tree(t, get(t, s, ref).Layers[0])["app"]; got != fmt.Sprint(status) {
			t.Errorf("HEAD with status %d: Get = the image %q, want the new one", status, got)
		}
	}
	onHead.Store(0)
	srv.push("app:1", simple(t, file("../x", "")))
	if _, err := s.Get(t.Context(), ref, login()); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Get of a tag that moved to a bad image = %v, want its refusal", err)
	}
}

// A download goes on where it broke off, although its signed URL and its token have expired.
func TestSignedURLExpires(t *testing.T) {
	defer image.SetPatience(time.Minute, time.Millisecond)()
	content, err := random.Layer(3<<20, "application/vnd.docker.image.rootfs.diff.tar.gzip")
	if err != nil {
		t.Fatal(err)
	}
	srv := serve(t)
	srv.push("app:1", build(t, v1.Config{}, content))
	var era, whole atomic.Int64 // A signature and a token are valid in the era that they name.
	var elsewhere atomic.Bool
	now := func() string { return fmt.Sprint("canary", era.Load()) }
	storage := listen(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the storage got the registry's credentials")
		}
		if r.URL.RawQuery != now() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		if r.Header.Get("Range") == "" {
			whole.Add(1)
		}
		srv.http.ServeHTTP(&cutter{w, 1 << 20, func() bool { era.Add(1); return true }}, r)
	})
	digest, _ := content.Digest()
	host := listen(t, func(w http.ResponseWriter, r *http.Request) {
		switch _, p, _ := r.BasicAuth(); {
		case r.URL.Path == "/token" && p == password:
			fmt.Fprintf(w, `{"token":%q}`, now())
		case r.Header.Get("Authorization") != "Bearer "+now():
			w.Header().Set("WWW-Authenticate", `Bearer realm="https://`+r.Host+`/token",service="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		case elsewhere.Load() && r.Header.Get("Range") != "":
			http.Redirect(w, r, "https://127.0.0.2:5999/?"+now(), http.StatusTemporaryRedirect)
		case strings.HasSuffix(r.URL.Path, digest.String()):
			http.Redirect(w, r, "https://"+storage+r.URL.Path+"?"+now(), http.StatusTemporaryRedirect)
		default:
			srv.http.ServeHTTP(w, r)
		}
	})
	get(t, open(t), host+"/app:1")
	if era.Load() < 2 || whole.Load() != 1 {
		t.Errorf("after %d breaks the layer was asked for %d times from its start, want once", era.Load(), whole.Load())
	}
	elsewhere.Store(true)
	if _, err := open(t).Get(t.Context(), host+"/app:1", login()); err == nil || !strings.Contains(err.Error(), "private IP address") || strings.Contains(err.Error(), "canary") {
		t.Errorf("Get with a new URL at a private address = %v, want a refusal without the URL", err)
	}
}

// Mirrors are asked first and without credentials, and the registry makes up for what they lack.
func TestMirrors(t *testing.T) {
	t.Parallel()
	origin, content := serve(t), serve(t)
	app, half := simple(t, file("app", "mirrored")), simple(t, file("app", "half"))
	content.push("library/app:1", app)
	content.push("shop/app:1", app)
	content.push("shop/half:1", half)
	origin.push("shop/half:1", half)
	origin.push("shop/private:1", simple(t, file("app", "private")))
	mirror := listen(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "":
			t.Error("the mirror got credentials")
		case r.URL.Path == "/v2/" || strings.Contains(r.URL.Path, "private"):
			w.Header().Set("WWW-Authenticate", `Basic realm="mirror"`)
			w.WriteHeader(http.StatusUnauthorized)
		case strings.Contains(r.URL.Path, "half/blobs"):
			io.WriteString(w, "something else")
		default:
			content.http.ServeHTTP(w, r)
		}
	})
	page := listen(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") })
	mirrors := image.Mirrors{"https://" + page, "https://" + mirror + "/", origin.host + "=https://" + mirror}
	if err := mirrors.Check(); err != nil {
		t.Fatal(err)
	}
	for ref, want := range map[string]string{"app:1": "mirrored", "docker.io/shop/app:1": "mirrored", origin.host + "/shop/app:1": "mirrored",
		origin.host + "/shop/half:1": "half", origin.host + "/shop/private:1": "private"} {
		s := open(t)
		s.UseMirrors(mirrors)
		img := get(t, s, ref)
		if got := tree(t, img.Layers[0])["app"]; got != want {
			t.Errorf("Get(%s) = the image %q, want %q", ref, got, want)
		}
		if pinned, _, err := mirrors.Resolve(t.Context(), ref, login()); err != nil || pinned != ref+"@"+img.Digest {
			t.Errorf("Resolve(%s) = %s, %v, want the digest %s", ref, pinned, err, img.Digest)
		}
	}
	if _, _, err := mirrors.Resolve(t.Context(), origin.host+"/none", login()); warden.CodeOf(err) != warden.CodeNotFound || !strings.Contains(err.Error(), "mirror "+mirror+" failed too: it does not have") || warden.HintOf(err) == "" {
		t.Errorf("Resolve of an image that nobody has = %v, want both reasons", err)
	}
	if _, _, err := mirrors.Resolve(t.Context(), serve(t).host+"/shop/app:1", login()); warden.CodeOf(err) != warden.CodeNotFound || strings.Contains(err.Error(), "mirror") {
		t.Errorf("Resolve at a registry without mirrors = %v", err)
	}
	for _, bad := range []string{"", "mirror.example", "http://mirror.example", "https://ci:canary@mirror.example", "ci:canary@mirror.example", "https://ci:canary=@mirror.example",
		"https://mirror.example/path", "=https://mirror.example", "a b=https://mirror.example"} {
		if err := (image.Mirrors{bad}).Check(); warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" || strings.Contains(err.Error(), "canary") {
			t.Errorf("Check(%q) = %v, want a refusal with a hint and without the password", bad, err)
		}
	}
}

// A mirror that never answers leaves the registry half of a manager's time.
func TestSilentMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer image.SetNetwork(roundTrip(func(q *http.Request) (*http.Response, error) {
			if q.URL.Host == "mirror.example" {
				<-q.Context().Done()
				return nil, q.Context().Err()
			}
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
		}))()
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		began := time.Now()
		if _, _, err := (image.Mirrors{"https://mirror.example"}).Resolve(ctx, "app", sensitive.Login{}); err != nil || time.Since(began) != 2*time.Second {
			t.Errorf("Resolve = %v after %s, want the registry's answer after 2s", err, time.Since(began))
		}
	})
}

// childProxied prints what comes of each argument, in a process that reads its own HTTPS_PROXY.
func childProxied() {
	for _, ref := range os.Args[1:] {
		pinned, _, err := image.Resolve(context.Background(), ref, login())
		fmt.Println(pinned, err)
	}
	fmt.Println("login:", warden.CodeOf(image.LogIn(context.Background(), "docker.io", login())))
}

// Requests go through the proxy of HTTPS_PROXY, and errors say what the proxy did.
func TestProxy(t *testing.T) {
	srv := serve(t)
	srv.push("app:1", simple(t, file("app", "x")))
	var hub atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Authorization", r.Header.Get("Proxy-Authorization"))
		switch _, p, _ := r.BasicAuth(); {
		case p != "canary-of-the-proxy":
			w.WriteHeader(http.StatusProxyAuthRequired)
		case r.Host == "registry-1.docker.io:443":
			hub.Add(1)
			w.WriteHeader(http.StatusForbidden)
		case r.Host != "example.com:443": // the name in the certificate of srv
			w.WriteHeader(http.StatusBadGateway)
		default:
			tunnel(t, w, srv.host)
		}
	}))
	defer proxy.Close()
	host := strings.TrimPrefix(proxy.URL, "http://")
	for address, want := range map[string][]string{
		"http://ci:canary-of-the-proxy@" + host: {"example.com/app:1@sha256:", "the proxy " + host + " forbids connections to registry-1.docker.io:443 (HTTP status 403)",
			"cannot connect to down.example:443 (HTTP status 502)", "the test does not dial direct.example:443", "login: unsupported"},
		"http://ci:canary-that-is-wrong@" + host: {"does not accept the user and password in HTTPS_PROXY (HTTP status 407)"},
		host:                                     {"the proxy " + host + " requires a login (HTTP status 407)"},
		"http://127.0.0.1:5999":                  {"the proxy cannot be reached: dial tcp 127.0.0.1:5999"},
	} {
		cmd := child(t, "proxied", "example.com/app:1", "nginx", "down.example/app", "direct.example/app")
		cmd.Env = append(cmd.Env, "HTTPS_PROXY="+address, "NO_PROXY=other.example,direct.example")
		out, err := cmd.Output()
		for _, want := range want {
			if err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "canary") {
				t.Errorf("with HTTPS_PROXY=%s: %v\n%swant %q and no password", address, err, out, want)
			}
		}
	}
	if hub.Load() != 2 {
		t.Errorf("registry-1.docker.io was dialled %d times, want once for the image and once for the login", hub.Load())
	}
}

// tunnel answers a CONNECT request with a connection to the server at address.
func tunnel(t *testing.T, w http.ResponseWriter, address string) {
	server, err := net.Dial("tcp", address)
	if err != nil {
		t.Error(err)
		return
	}
	defer server.Close()
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		t.Error(err)
		return
	}
	defer client.Close()
	io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	go io.Copy(client, server) // ends when server is closed
	io.Copy(server, client)
}
