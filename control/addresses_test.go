package control_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"warden"
	"warden/api"
)

// Addresses that only one node reports are named with the command that refuses them to tasks, until
// an operator has added them.
func TestAddedAddresses(t *testing.T) { synctest.Test(t, testAddedAddresses) }

func testAddedAddresses(t *testing.T) {
	a, b := linked("w1", 1), linked("w2", 2)
	a.Ip, b.Ip = "192.0.2.1", "192.0.2.2"
	a.Description.Network.Ips, b.Description.Network.Ips = []string{"172.17.0.1", "192.0.2.1", "198.51.100.1"}, []string{"172.17.0.1", "192.0.2.2"}
	w := newWorld(t, a, b)
	notes := func() (all []string) {
		for _, n := range do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{}).Notes {
			all = append(all, n.Hostname+": "+n.Finding.Text+" "+n.Finding.Hint)
		}
		return all
	}
	if got := notes(); len(got) != 1 || !strings.HasPrefix(got[0], "w1: ") || !strings.Contains(got[0], "`wardenctl node update --address-add 198.51.100.1 w1`") {
		t.Errorf("notes = %q, want one on 198.51.100.1", got)
	}
	odd := api.Clone(a)
	odd.Hostname = "w;1"
	found := do[*api.DiagnoseNetworkReply](t, newWorld(t, odd, b).Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{}).Notes
	if len(found) != 1 || !strings.HasSuffix(found[0].Finding.Hint, " 'w;1'`") {
		t.Errorf("notes = %v, want a command with the host name in quotes", found)
	}
	change := func(add, remove string) *api.ChangeReply {
		r := &api.UpdateNodeRequest{Reference: "w1"}
		if add != "" {
			r.AddressesAdd = []string{add}
		}
		if remove != "" {
			r.AddressesRemove = []string{remove}
		}
		return do[*api.ChangeReply](t, w.Server, "UpdateNode", r)
	}
	change("::ffff:198.51.100.1", "") // in another spelling
	change("198.51.100.1", "")        // again
	if got := w.store.View().Node(a.Id).AddedIps; len(got) != 1 || got[0] != "198.51.100.1" {
		t.Errorf("added addresses = %q", got)
	}
	if got := notes(); len(got) != 0 {
		t.Errorf("notes on an address that was added: %q", got)
	}
	if r := change("", "198.51.100.9"); len(r.Warnings) != 1 {
		t.Errorf("removing an address that nobody added: warnings %q", r.Warnings)
	}
	change("", "198.51.100.1")
	if got := notes(); len(got) != 1 {
		t.Errorf("notes on an address that was removed: %q", got)
	}
	_, err := call(t.Context(), w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: "w1", AddressesAdd: []string{"eth1"}})
	wantError(t, "adding what is no address", err, warden.CodeInvalid, "eth1")
}
