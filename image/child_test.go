package image_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/sys/unix"

	"warden"
	"warden/image"
	"warden/internal/sandbox"
)

// downloads returns the download processes that this process has started. A test that calls it must
// not be parallel.
func downloads() (pids []int) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range all {
		if status, _ := os.ReadFile(dir + "/status"); !bytes.Contains(status, fmt.Appendf(nil, "\nPPid:\t%d\n", os.Getpid())) {
			continue
		}
		if args, _ := os.ReadFile(dir + "/cmdline"); bytes.Contains(args, []byte(sandbox.Download.Verb)) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			pids = append(pids, pid)
		}
	}
	return pids
}

// startsChild reports whether a child has run and ended during f.
func startsChild(f func()) bool {
	var before, after unix.Rusage
	unix.Getrusage(unix.RUSAGE_CHILDREN, &before)
	f()
	unix.Getrusage(unix.RUSAGE_CHILDREN, &after)
	return after.Minflt > before.Minflt
}

func pin(t *testing.T, ref string, img v1.Image) string {
	t.Helper()
	digest, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}
	return ref + "@" + digest.String()
}

func TestAConfinedChildRunsOnlyWhileNeeded(t *testing.T) {
	srv, s, img := serve(t), open(t), simple(t, file("app", "x"))
	ref := srv.push("app:1", img)
	srv.front(func(_ http.ResponseWriter, r *http.Request) bool {
		if pids := downloads(); len(pids) != 1 {
			t.Errorf("during %s, the download processes are %v, want one", r.URL.Path, pids)
		} else if err := sandbox.Download.Check(pids[0]); err != nil {
			t.Error(err)
		}
		return false
	})
	get(t, s, ref)
	_, _, err := image.Resolve(t.Context(), ref, login())
	if err := errors.Join(err, new(image.Client).Probe(t.Context(), ref, login()), image.LogIn(t.Context(), srv.host, login())); err != nil {
		t.Error(err)
	}
	if startsChild(func() { get(t, s, pin(t, ref, img)) }) {
		t.Error("an image that the node has by digest started a process")
	}
	for _, ref := range save(t, img) {
		if !startsChild(func() { get(t, open(t), ref) }) {
			t.Errorf("Get(%s) decompressed without a process", ref)
		}
		if got := startsChild(func() { get(t, s, ref) }); got != strings.Contains(ref, ".gz") {
			t.Errorf("Get(%s) with the layers on the node started a process: %t", ref, got)
		}
	}
	if left := downloads(); len(left) > 0 {
		t.Errorf("the processes %v are left", left)
	}
}

func TestASilentRegistryUsesUpOnlyItsOwnProcesses(t *testing.T) {
	srv, s := serve(t), open(t)
	image.SetProcessesMax(t, 1)
	asked, tell := context.WithCancel(t.Context())
	silent := listen(t, func(_ http.ResponseWriter, r *http.Request) { tell(); <-r.Context().Done() })
	var first sync.WaitGroup
	t.Cleanup(first.Wait)
	first.Go(func() { image.LogIn(t.Context(), silent, login()); tell() })
	<-asked.Done()

	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	var err error
	if started := startsChild(func() { err = image.LogIn(ctx, silent, login()) }); started || warden.CodeOf(err) != warden.CodeTimeout {
		t.Errorf("beyond the limit, LogIn = %v and started a process: %t; want a timeout and no process", err, started)
	}
	ref := srv.push("app", simple(t, file("app", "x")))
	get(t, s, ref)
	get(t, s, ref) // needs the slot that the first pull has released
}

// A pull succeeds although its process is killed or stopped in the middle of a layer.
func TestAChildIsKilledOrStopped(t *testing.T) {
	image.SetChildTimes(t, 2*time.Second, time.Hour)
	content, err := random.Layer(3<<20, types.DockerLayer)
	if err != nil {
		t.Fatal(err)
	}
	for _, signal := range []unix.Signal{unix.SIGKILL, unix.SIGSTOP} {
		srv, s := serve(t), open(t)
		ref, inner := srv.push("app", build(t, v1.Config{}, content)), srv.http
		var hit, pulls atomic.Int64
		strike := sync.OnceFunc(func() {
			for _, pid := range downloads() {
				hit.Add(1)
				unix.Kill(pid, signal)
			}
		})
		srv.http = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/manifests/") {
				pulls.Add(1)
			}
			inner.ServeHTTP(&cutter{w, 2 << 20, func() bool { strike(); return false }}, r)
		})
		if get(t, s, ref); hit.Load() != 1 || pulls.Load() != 1 || len(downloads()) > 0 {
			t.Errorf("%v: %d processes were hit, the registry counts %d pulls, and %v are left; want 1, 1 and none",
				signal, hit.Load(), pulls.Load(), downloads())
		}
	}
}

// A pull succeeds although its first process misbehaves, and the log has the reason.
func TestAFaultyChildIsReplaced(t *testing.T) {
	srv, img := serve(t), build(t, v1.Config{User: "good"}, layer(t, pack(t, file("app", "good"))))
	ref := pin(t, srv.push("app", img), img)
	srv.front(func(http.ResponseWriter, *http.Request) bool { os.Unsetenv(image.FaultVariable); return false })
	for fault, want := range map[string]string{
		"layer is silent":     "i/o timeout",
		"layer empty frames":  "wrong size",
		"layer huge frames":   "wrong size",
		"layer floods stderr": "xxxx",
		"layer foreign code":  "malformed",
		"config floods":       "too long",
		"config lies":         "have the digest",
		"manifest lies":       "have the digest",
	} {
		t.Run(fault, func(t *testing.T) {
			if t.Setenv(image.FaultVariable, fault); fault == "layer is silent" {
				image.SetChildTimes(t, time.Hour, 2*time.Second)
			}
			var log bytes.Buffer
			s := open(t)
			s.UseLogger(slog.New(slog.NewTextHandler(&log, nil)))
			if got := get(t, s, ref); got.Config.User != "good" || !strings.Contains(log.String(), want) || len(downloads()) > 0 {
				t.Errorf("Get = the user %s, with the log %q and the processes %v; want %q", got.Config.User, &log, downloads(), want)
			}
		})
	}
}

// If every process lies, the store keeps nothing of a pinned image.
func TestALyingChildStoresNothing(t *testing.T) {
	srv, img := serve(t), build(t, v1.Config{User: "good"}, layer(t, pack(t, file("app", "good"))))
	ref := srv.push("app", img)
	for fault, want := range map[string]warden.Code{
		"manifest lies":       warden.CodeUnavailable,
		"config lies":         warden.CodeUnavailable,
		"layer lies":          warden.CodeCorrupt,
		"layer sends nothing": warden.CodeCorrupt,
		"layer sends zeros":   warden.CodeTooLarge,
		"layer rants":         warden.CodeDenied,
	} {
		t.Setenv(image.FaultVariable, fault)
		dir := filepath.Join(t.TempDir(), "images")
		s := reopen(t, dir)
		s.SetBounds(1<<20, 1000, 1<<18)
		_, err := s.Get(t.Context(), pin(t, ref, img), login())
		text := fmt.Sprint(err, warden.HintOf(err))
		if warden.CodeOf(err) != want || len(text) > 3000 || strings.ContainsAny(text, "\x1b\n\u009b") ||
			want == warden.CodeTooLarge && !strings.Contains(text, "200 times") {
			t.Errorf("%s: Get = %q [%s], want a short line and %s", fault, text, warden.CodeOf(err), want)
		}
		if all, _ := s.List(); len(all)+len(tree(t, filepath.Join(dir, "layers")))+len(leftover(t, dir)) > 0 {
			t.Errorf("%s: the store has %v", fault, tree(t, dir))
		}
	}
	t.Setenv(image.FaultVariable, "resolve lies")
	if pinned, _, err := image.Resolve(t.Context(), ref, login()); err == nil {
		t.Errorf("Resolve = %s, want an error", pinned)
	}
}

// For the media type of signed manifests, the library believes the digest in the answer's header.
func TestAHeaderDoesNotProveADigest(t *testing.T) {
	t.Parallel()
	srv, good, evil := serve(t), simple(t, file("app", "good")), simple(t, file("app", "evil"))
	ref := pin(t, srv.push("app", evil), good)
	srv.front(func(w http.ResponseWriter, r *http.Request) bool {
		_, digest, is := strings.Cut(r.URL.Path, "/manifests/")
		if is {
			raw, _ := evil.RawManifest()
			w.Header().Set("Content-Type", string(types.DockerManifestSchema1Signed))
			w.Header().Set("Docker-Content-Digest", digest)
			w.Write(raw)
		}
		return is
	})
	if img, err := open(t).Get(t.Context(), ref, login()); err == nil {
		t.Errorf("Get(%s) = the files %v, want an error", ref, tree(t, img.Layers[0]))
	}
}

func TestProbeNamesASilentStorage(t *testing.T) {
	t.Parallel()
	srv, storage := serve(t), listen(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	ref := srv.push("app", simple(t, file("app", "x")))
	srv.front(func(w http.ResponseWriter, r *http.Request) bool {
		blob := strings.Contains(r.URL.Path, "/blobs/")
		if blob {
			http.Redirect(w, r, "https://"+storage, http.StatusTemporaryRedirect)
		}
		return blob
	})
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
	defer cancel()
	if err := new(image.Client).Probe(ctx, ref, login()); !errors.Is(err, image.ErrDownload) || !strings.Contains(err.Error(), storage) {
		t.Errorf("Probe = %v, want ErrDownload and the host %s", err, storage)
	}
}
