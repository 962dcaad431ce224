package daemon

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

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
	// Raft rightly warns if the disk needs half a second to store a vote. So the state is kept in
	// memory, provided that the test may mount.
	if err := os.MkdirAll(p.cfg.StateDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if unix.Mount("disk", p.cfg.StateDir, "tmpfs", 0, "size=64m,mode=0700") == nil {
		t.Cleanup(func() { unix.Unmount(p.cfg.StateDir, unix.MNT_DETACH) })
	}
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

// Init stores the list of managers before it starts the agent, which dials at once. The test reads
// the list in Config.Network, because the daemon calls that function just before the agent starts.
func TestInitStoresManagersBeforeAgentStarts(t *testing.T) {
	p := newPlace(t)
	// The daemon tries to start its network before it listens, and again just before the agent.
	var stored atomic.Pointer[api.ManagerList]
	p.cfg.Network = func(context.Context) (Network, error) {
		l, _ := readManagers(p.cfg.StateDir) // The list is empty after an error.
		stored.Store(l)
		return nil, errors.New("this test has no network")
	}
	p.start()
	id := must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Advertise: p.cfg.Listen})).NodeId
	if l := stored.Load(); infoOf(l, id).GetAddress() != p.cfg.Listen {
		t.Errorf("managers before the agent starts = {%v}, want %s at %s", l, id, p.cfg.Listen)
	}
}
