package control_test

import (
	"testing"

	"warden"
	"warden/api"
)

// TestRotateCAWaitsForUpgrades: a node that waits for an upgrade may refuse another root, so none
// is made while there is such a node.
func TestRotateCAWaitsForUpgrades(t *testing.T) {
	old := worker("old")
	old.Description = &api.NodeDescription{ApplyVersion: warden.OldestVersion - 1}
	w := newWorld(t, old)
	_, err := call(t.Context(), w.Server, "RotateCA", &api.RotateCARequest{})
	wantError(t, "beside an older worker", err, warden.CodeUnsupported, "may refuse another root: old")
	do[*api.ChangeReply](t, w.Server, "RotateCA", &api.RotateCARequest{Place: api.RootPlace_ROOT_PLACE_FILE, RootCert: w.store.View().Cluster().RootCert})
}
