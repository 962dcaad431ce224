package metrics_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"warden/api"
	"warden/metrics"
)

func TestDeprecatedAddress(t *testing.T) {
	if addr, exposed, err := metrics.Address("9377"); addr != "127.0.0.1:9377" || exposed || err != nil {
		t.Errorf("Address(9377) = %q, %v, %v, want the port on loopback", addr, exposed, err)
	}
}

func TestDeprecatedListenAndServe(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	l, err := metrics.Listen("0", logger)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- metrics.Serve(ctx, l, func() *api.Facts { return &api.Facts{Version: "old"} }, logger)
	}()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	reply, err := client.Get("http://" + l.Addr().String() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	if body, err := io.ReadAll(reply.Body); err != nil || !strings.Contains(string(body), `warden_build_info{version="old"} 1`) {
		t.Errorf("GET /metrics = %s, %v, want the version among the metrics", body, err)
	}
	cancel()
	if err := <-served; err != nil {
		t.Errorf("Serve() = %v, want nil after the context has ended", err)
	}
}
