package control_test

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"warden"
	"warden/api"
	"warden/control/internal/networks"
	"warden/store/storetest"
)

func TestSubnetThatHidesAManagerWithAHostName(t *testing.T) {
	m := storetest.Manager(warden.NewID())
	m.Hostname, m.Address, m.Ip = "m3", "localhost:2377", ""
	m.Description = &api.NodeDescription{Network: &api.NetworkReport{Ips: []string{"192.168.60.12"}}}
	w := newStaffed(t, m)
	create := func(actor *api.Actor, name, subnet string) error {
		_, err := w.As(actor).CreateNetwork(t.Context(), &api.CreateNetworkRequest{Name: name, Zones: []string{"pci"}, Subnet: subnet})
		return api.FromError(err)
	}
	wantError(t, "a subnet with the resolved address", create(root, "resolved", "127.0.0.0/24"),
		warden.CodeInvalid, "contains 127.0.0.1, the address of a manager")
	wantError(t, "a deployer's subnet with a reported address", create(staffActor("dana"), "reported", "192.168.60.0/24"),
		warden.CodeInvalid, "contains 192.168.60.12, the address of a manager")
	_, err := w.As(root).UpdateCluster(t.Context(), &api.UpdateClusterRequest{AddressPoolsAdd: []string{"127.0.0.0/16"}})
	wantError(t, "a pool with the resolved address", api.FromError(err), warden.CodeInvalid, "contains 127.0.0.1, the address of a manager")
	if err := create(staffActor("dana"), "beside", "192.168.61.0/24"); err != nil {
		t.Errorf("CreateNetwork(a deployer's subnet beside the manager) = %v, want success", err)
	}
	if err := create(root, "chosen", "192.168.60.0/24"); err != nil {
		t.Errorf("CreateNetwork(an admin's subnet with a reported address) = %v, want success", err)
	}
	notes := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
	if !strings.Contains(notes, "network chosen contains 192.168.60.12, the address of node m3") {
		t.Errorf("the notes of status = %q, want one about the admin's subnet", notes)
	}
}

func TestASlowHostNameHidesNoOtherManager(t *testing.T) {
	a, b := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
	a.Hostname, a.Address, b.Hostname, b.Address = "a", "a.example:2377", "b", "b.example:2377"
	var asked atomic.Bool
	old := networks.LookUpIP
	t.Cleanup(func() { networks.LookUpIP = old })
	networks.LookUpIP = func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
		if !asked.Swap(true) {
			<-ctx.Done()
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return []netip.Addr{netip.MustParseAddr("192.168.60.12")}, nil
	}
	_, err := newWorld(t, a, b).As(root).CreateNetwork(t.Context(), &api.CreateNetworkRequest{Name: "n", Subnet: "192.168.60.0/24"})
	wantError(t, "CreateNetwork", api.FromError(err), warden.CodeInvalid, "the address of a manager")
}
