package control_test

import (
	"testing"
	"time"

	"warden"
	"warden/api"
)

// Only a waiting node can be approved. For any other node, the error says why it needs no approval,
// or what to do first.
func TestApproveNode(t *testing.T) {
	const day = 24 * time.Hour
	ended := func(name string, ago time.Duration) *api.Node {
		n := worker(name)
		n.LeafNotAfterNs = time.Now().Add(-ago).UnixNano()
		return n
	}
	waits := ended("waits", 200*day)
	w := newWorld(t, waits, ended("there", -day), ended("weekend", 2*day), ended("off", 200*day))
	w.cluster.waits = map[string]string{waits.Id: "192.0.2.7"}
	approve := func(ref string) error {
		_, err := call(t.Context(), w.Server, "ApproveNode", &api.ReferenceRequest{Reference: ref})
		return err
	}
	wantError(t, "a node that is there", approve("there"), warden.CodeInvalid, "its certificate is valid until")
	wantError(t, "a node that was off over a weekend", approve("weekend"), warden.CodeInvalid, "the node renews it by itself")
	wantError(t, "a node that is off", approve("off"), warden.CodeInvalid, "it is not connected to any manager")
	for range 2 { // once more is no error
		if err := approve("waits"); err != nil {
			t.Fatal(err)
		}
	}
	if n := w.store.View().Node(waits.Id); !n.Approved(time.Now()) {
		t.Errorf("approval made %v", n)
	}
	do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: waits.Id, Force: true})
	wantError(t, "a removed node", approve(waits.Id), warden.CodeEvicted, "was removed")
}
