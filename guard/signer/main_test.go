package signer

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// wantCode fails unless err has the code. The empty code stands for no error.
func wantCode(t *testing.T, what string, err error, code warden.Code) {
	t.Helper()
	if got := warden.CodeOf(err); got != code {
		t.Fatalf("%s = %v (code %q), want code %q", what, err, got, code)
	}
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("the text lacks %q:\n%s", part, got)
		}
	}
}

func network(name string) func(*guard.Draft) {
	return func(d *guard.Draft) { d.AddNetwork(&api.NetworkLine{Name: name}) }
}

// branch returns a copy of the zone whose chain can grow on its own.
func branch(g *guardtest.Zone) *guardtest.Zone {
	other := *g
	other.Entries = append([]*api.SignedEntry{}, g.Entries...)
	return &other
}

func review(c *guard.Charter, change func(*guard.Draft)) *guard.Review {
	d := c.Draft()
	change(d)
	return must(c.Review(must(d.Propose(time.Now()))))
}

// folderOf returns a new folder that has pulled the zone and the values.
func folderOf(t *testing.T, g *guardtest.Zone, values ...[]byte) (dir string, z *Zone) {
	dir = t.TempDir()
	z = must(OpenZone(dir, "pci"))
	wantCode(t, "PullPinned", z.PullPinned(t.Context(), &manager{zone: g, values: values}, g.Charter.Pin()), "")
	return dir, z
}

// manager serves one entry at a time, and sends all its specs and values unasked.
type manager struct {
	api.ControlClient
	zone    *guardtest.Zone
	values  [][]byte
	forgets bool
	pushes  int
}

func (m *manager) ReadCharter(_ context.Context, r *api.ReadCharterRequest, _ ...grpc.CallOption) (*api.ReadCharterReply, error) {
	part := m.zone.Part(min(r.After, uint64(len(m.zone.Entries))))
	part.Entries = part.Entries[:min(1, len(part.Entries))]
	return &api.ReadCharterReply{Part: part, Values: m.values, Progress: m.zone.Charter.Progress()}, nil
}

func (m *manager) PushCharter(_ context.Context, r *api.PushCharterRequest, _ ...grpc.CallOption) (_ *api.CharterProgress, err error) {
	if m.pushes++; !m.forgets {
		m.zone.Charter = m.zone.Charter.Clone()
		err = m.zone.Charter.Take(r.Part)
	}
	return m.zone.Charter.Progress(), err
}
