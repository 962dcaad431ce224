package daemon

import (
	"bytes"
	"log/slog"
	"sync"
	"testing"

	"warden/api"
)

// page is a log that is read once the daemon has ended.
type page struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (p *page) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text.Write(b)
}

// TestHealthyStart: neither the first start of a manager nor a later one logs a warning.
func TestHealthyStart(t *testing.T) {
	p, warnings := newPlace(t), &page{}
	p.cfg.Logger = slog.New(slog.NewTextHandler(warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	p.start()
	id := must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Advertise: p.cfg.Listen})).NodeId
	for range 2 {
		await(t, "the node has a session with its own manager", func() bool {
			r, err := p.ctl.List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_NODE, References: []string{id}})
			return err == nil && len(r.Nodes) == 1 && r.Nodes[0].Liveness == api.Liveness_LIVENESS_READY
		})
		if err := p.stop(); err != nil {
			t.Fatal(err)
		}
		p.start()
	}
	if err := p.stop(); err != nil {
		t.Fatal(err)
	}
	if text := warnings.text.String(); text != "" {
		t.Errorf("the log has warnings:\n%s", text)
	}
}
