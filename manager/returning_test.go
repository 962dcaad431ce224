package manager

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
	"warden/store/storetest"
)

func TestWhichUnknownKeysMayWaitAfterARestore(t *testing.T) {
	now := time.Now()
	c := storetest.Cluster(warden.NewID())
	c.Restore = &api.Restore{KnownNs: now.UnixNano()}
	token := storetest.Token(api.Role_ROLE_WORKER)
	waits, approved := storetest.Node("waits", token), storetest.Node("approved", token)
	waits.Restored, waits.Issued = true, []*api.IssuedCertificate{{Serial: []byte{1}}}
	v := storetest.New(t, store.Wrap(c), store.Wrap(waits), store.Wrap(approved)).View()
	for name, change := range map[string]func(*ca.Identity){
		"a renewal":                   func(*ca.Identity) {},
		"a leaf of an approved node":  func(id *ca.Identity) { id.NodeID = approved.Id },
		"a manager's leaf":            func(id *ca.Identity) { id.Role = ca.RoleManager },
		"a leaf of another zone":      func(id *ca.Identity) { id.Zone = "dmz" },
		"a leaf that was replaced":    func(id *ca.Identity) { id.Serial = "01" },
		"a leaf before the last news": func(id *ca.Identity) { id.NotBefore = id.NotBefore.Add(-time.Minute) },
	} {
		id := ca.Identity{NodeID: waits.Id, Role: ca.RoleWorker, Zone: waits.Zone, Serial: "02", NotBefore: now.Add(-warden.LeafBackdate)}
		change(&id)
		for _, door := range []string{warden.DoorNode, warden.DoorPeer, warden.DoorRaft} {
			_, exempt := returning(v, door, id)
			err := judge(v, door, id, false, true)
			if want := name == "a renewal" && door == warden.DoorNode; exempt != want || (err == nil) != want {
				t.Errorf("%s at %s: returning = %v, judge = %v; want it let in = %v", name, door, exempt, err, want)
			}
		}
	}
}
