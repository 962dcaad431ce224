package peers

import (
	"net/netip"
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A manager is looked for where its record says, then where it may have moved to; this host's
// loopback is no place of another host's manager.
func TestPlaces(t *testing.T) {
	moved, local := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
	moved.Address, local.Address = "192.0.2.1:2377", "127.0.0.1:2377"
	moved.Description = &api.NodeDescription{Advertise: "192.0.2.3:2377"}
	known := &api.ManagerList{Managers: []*api.ManagerInfo{{NodeId: moved.Id, Address: "192.0.2.2:2377"}, {NodeId: local.Id, Address: "127.0.0.1:2377"}}}
	var origins Origins
	p := New(Self{NodeID: "self", Known: func() *api.ManagerList { return known }}, storetest.New(t, store.Wrap(moved), store.Wrap(local)), &origins)
	defer p.Close()
	look := func(what string, n *api.Node, want ...string) {
		t.Helper()
		if got := p.places(Info(n)); !slices.Equal(got, want) {
			t.Errorf("%s: places = %q, want %q", what, got, want)
		}
	}
	look("no connection", moved, "192.0.2.1:2377", "192.0.2.2:2377", "192.0.2.3:2377")
	end := origins.Begin(moved.Id, netip.MustParseAddr("::ffff:192.0.2.4"))
	look("connected", moved, "192.0.2.1:2377", "192.0.2.2:2377", "192.0.2.3:2377", "192.0.2.4:2377")
	origins.Begin(local.Id, netip.MustParseAddr("127.0.0.1"))
	look("on this host", local, "127.0.0.1:2377")
	if got := origins.Now(); len(got) != 1 || got[moved.Id] != "192.0.2.4" {
		t.Errorf("Now = %v, want the one that is not on this host", got)
	}
	origins.Told(map[string]string{moved.Id: "192.0.2.5", "other": "no address"})
	look("another manager sees it elsewhere", moved, "192.0.2.1:2377", "192.0.2.2:2377", "192.0.2.3:2377", "192.0.2.4:2377")
	end()
	origins.Told(map[string]string{moved.Id: "192.0.2.5"})
	look("only another manager sees it", moved, "192.0.2.1:2377", "192.0.2.2:2377", "192.0.2.3:2377", "192.0.2.5:2377")
	known.Managers[0].Address = "127.0.0.1:2377"
	look("known on a loopback address", moved, "192.0.2.1:2377", "192.0.2.3:2377", "192.0.2.5:2377")
}

// There is no client for a worker or a removed manager. An unknown node gets one, because the
// replica may still be empty.
func TestOnlyManagersAreAsked(t *testing.T) {
	manager, worker := storetest.Manager(warden.NewID()), storetest.Node("worker", storetest.Token(api.Role_ROLE_WORKER))
	gone := &api.Tombstone{Id: warden.NewID(), Role: api.Role_ROLE_MANAGER}
	p := New(Self{NodeID: "self"}, storetest.New(t, store.Wrap(manager), store.Wrap(worker), store.Wrap(gone)), &Origins{})
	defer p.Close()
	for id, want := range map[string]warden.Code{manager.Id: "", warden.NewID(): "", worker.Id: warden.CodeUnavailable, gone.Id: warden.CodeUnavailable} {
		if _, err := p.Client(id); warden.CodeOf(err) != want {
			t.Errorf("Client(%s) = %v, want [%s]", id, err, want)
		}
	}
}
