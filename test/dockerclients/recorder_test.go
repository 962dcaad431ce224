package dockerclients

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// recorder stands between a client and a Docker socket, and keeps the specs of the services that
// the client creates.
type recorder struct {
	// host is the DOCKER_HOST of the recorder.
	host  string
	mu    sync.Mutex // guards specs
	specs []map[string]any
}

func record(t *testing.T, dockerHost string) *recorder {
	t.Helper()
	socket := strings.TrimPrefix(dockerHost, "unix://")
	l, err := net.Listen("unix", filepath.Join(filepath.Dir(socket), "recorder.sock"))
	if err != nil {
		t.Fatal(err)
	}
	r := &recorder{host: "unix://" + l.Addr().String()}
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	server := &http.Server{Handler: &httputil.ReverseProxy{Transport: transport, Rewrite: func(p *httputil.ProxyRequest) {
		p.SetURL(&url.URL{Scheme: "http", Host: "docker"})
		if !strings.HasSuffix(p.In.URL.Path, "/services/create") {
			return
		}
		var body bytes.Buffer
		var spec map[string]any
		if _, err := body.ReadFrom(p.In.Body); err != nil || json.Unmarshal(body.Bytes(), &spec) != nil {
			t.Errorf("reading the body %q: %v", &body, err)
		}
		p.Out.Body = io.NopCloser(&body)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.specs = append(r.specs, spec)
	}}}
	go func() { _ = server.Serve(l) }() // ends with the test
	t.Cleanup(func() { server.Close(); transport.CloseIdleConnections() })
	return r
}

// take returns the specs that were recorded since the last call.
func (r *recorder) take() (specs []map[string]any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	specs, r.specs = r.specs, nil
	return specs
}
