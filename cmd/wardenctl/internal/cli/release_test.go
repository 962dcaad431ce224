package cli

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// versioned is a daemon that counts its calls.
type versioned struct {
	api.UnimplementedControlServer
	api.UnimplementedLocalServer
	version        atomic.Uint32
	infos, changes atomic.Int32
	listed         chan struct{} // If it is set, Info answers only after a call of List.
}

func (v *versioned) Info(ctx context.Context, _ *api.InfoRequest) (*api.InfoReply, error) {
	v.infos.Add(1)
	if v.listed != nil {
		select {
		case <-v.listed:
		case <-ctx.Done():
		}
	}
	return &api.InfoReply{ApplyVersion: v.version.Load()}, nil
}

func (v *versioned) List(context.Context, *api.ListRequest) (*api.ListReply, error) {
	if v.listed != nil {
		close(v.listed)
	}
	return &api.ListReply{}, nil
}

func (v *versioned) Browse(_ *api.BrowseRequest, stream api.Control_BrowseServer) error {
	return stream.Send(&api.BrowseReply{})
}

func (v *versioned) CreateZone(context.Context, *api.CreateZoneRequest) (*api.ChangeReply, error) {
	v.changes.Add(1)
	return &api.ChangeReply{}, nil
}

func (v *versioned) Leave(context.Context, *api.LeaveRequest) (*api.LeaveReply, error) {
	v.changes.Add(1)
	return &api.LeaveReply{}, nil
}

func (v *versioned) connect(t *testing.T) *Daemon {
	dir, err := os.MkdirTemp("", "cli") // The path from t.TempDir can be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	api.RegisterControlServer(server, v)
	api.RegisterLocalServer(server, v)
	go server.Serve(l) // ends with Stop
	t.Cleanup(server.Stop)
	d, err := (&Run{Host: "unix://" + l.Addr().String()}).Connect()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	return d
}

func TestAnOlderDaemonGetsNoChangeUntilItIsUpgraded(t *testing.T) {
	v, ctx := &versioned{}, t.Context()
	v.version.Store(warden.OldestVersion - 1)
	d := v.connect(t)
	calls := map[string]func() (any, error){
		"List":       func() (any, error) { return d.List(ctx, api.Kind_KIND_ZONE, false) },
		"Browse":     func() (any, error) { return d.AllLines(ctx, &api.BrowseRequest{}) },
		"CreateZone": func() (any, error) { return d.Control.CreateZone(ctx, &api.CreateZoneRequest{}) },
		"Leave":      func() (any, error) { return d.Local.Leave(ctx, &api.LeaveRequest{}) },
		"Exec":       func() (any, error) { return d.Control.Exec(ctx) },
	}
	for name, call := range calls {
		if _, err := call(); warden.CodeOf(err) != warden.CodeUnsupported || warden.HintOf(err) == "" {
			t.Errorf("%s() = %v, want unsupported with a hint", name, err)
		}
	}
	if n := v.changes.Load(); n != 0 {
		t.Errorf("the older daemon has got %d changes, want none", n)
	}

	v.version.Store(warden.OldestVersion)
	v.infos.Store(0)
	for name, call := range calls {
		if _, err := call(); err != nil {
			t.Errorf("%s() after the upgrade = %v", name, err)
		}
	}
	if n := v.infos.Load(); n != 1 {
		t.Errorf("the upgraded daemon was asked %d times for its release, want once", n)
	}
}

func TestAReadIsSentBesideTheCheckOfTheRelease(t *testing.T) {
	v := &versioned{listed: make(chan struct{})}
	v.version.Store(warden.ApplyVersion)
	if _, err := v.connect(t).List(t.Context(), api.Kind_KIND_ZONE, false); err != nil {
		t.Errorf("List() = %v", err)
	}
}
