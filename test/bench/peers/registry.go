package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/moby/moby/client"
)

const (
	registryAddress = "127.0.0.1:5000" // in the lab's own network namespace
	// A blob of at least this size is a layer. The only other blobs are the small configurations of
	// images.
	leastLayer = 64 << 10
)

func imageOf(release string) string { return registryAddress + "/web:" + release }

// slowRegistry is a registry whose layers can take a set time to download.
type slowRegistry struct {
	inner     http.Handler
	takes     atomic.Int64 // nanoseconds for each layer
	downloads atomic.Int64 // of layers
}

// serveRegistry serves an image for each release until the lab ends. Each image has one layer of
// its own, and its probe answers with the release.
func serveRegistry(probe []byte, releases ...string) (*slowRegistry, error) {
	r := &slowRegistry{inner: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
	listener, err := net.Listen("tcp", registryAddress)
	if err != nil {
		return nil, err
	}
	go http.Serve(listener, r) // ends with the process
	for _, release := range releases {
		if err := push(probe, release); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func push(probe []byte, release string) error {
	archive, err := pack(map[string][]byte{"probe": probe, "release": []byte(release)})
	if err != nil {
		return err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive)), nil })
	if err != nil {
		return err
	}
	config := v1.Config{Entrypoint: []string{"/probe"}, Env: []string{fmt.Sprint("LISTEN=:", answerPort), "ANSWER=" + release}}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}, Config: config,
	})
	if err != nil {
		return err
	}
	if image, err = mutate.AppendLayers(image, layer); err != nil {
		return err
	}
	tag, err := name.NewTag(imageOf(release))
	if err != nil {
		return err
	}
	return remote.Write(tag, image)
}

// throttle makes each later download of a layer take this long.
func (r *slowRegistry) throttle(takes time.Duration) { r.takes.Store(int64(takes)) }

// ServeHTTP sends a layer in even pieces over the set time. Other requests are answered at once.
func (r *slowRegistry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	if request.Method != http.MethodGet || !strings.Contains(request.URL.Path, "/blobs/") {
		r.inner.ServeHTTP(w, request)
		return
	}
	reply := httptest.NewRecorder()
	r.inner.ServeHTTP(reply, request)
	maps.Copy(w.Header(), reply.Header())
	w.WriteHeader(reply.Code)
	blob := reply.Body.Bytes()
	if len(blob) < leastLayer {
		w.Write(blob)
		return
	}
	r.downloads.Add(1)
	began, takes, sent := time.Now(), float64(r.takes.Load()), 0
	for piece := range slices.Chunk(blob, 8<<10) {
		sent += len(piece)
		due := began.Add(time.Duration(takes * float64(sent) / float64(len(blob))))
		if pause(request.Context(), time.Until(due)) != nil {
			return
		}
		w.Write(piece)
	}
}

// preload makes the lab's engine pull an image.
func (l *lab) preload(ctx context.Context, image string) error {
	reply, err := l.cli.ImagePull(ctx, image, client.ImagePullOptions{})
	if err == nil {
		err = reply.Wait(ctx)
	}
	if err != nil {
		return fmt.Errorf("pulling %s: %w", image, err)
	}
	return nil
}
