package control_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// TestRotateCAWaitsForUpgrades: a node of an older version refuses another root, so none is made
// while there is such a node.
func TestRotateCAWaitsForUpgrades(t *testing.T) {
	old := worker("old")
	old.Description = &api.NodeDescription{ApplyVersion: warden.RootsVersion - 1}
	w := newWorld(t, old)
	_, err := call(t.Context(), w.Server, "RotateCA", &api.RotateCARequest{})
	wantError(t, "beside an older worker", err, warden.CodeUnsupported, "cannot change its root: old")
	do[*api.ChangeReply](t, w.Server, "RotateCA", &api.RotateCARequest{Place: api.RootPlace_ROOT_PLACE_FILE, RootCert: w.store.View().Cluster().RootCert})

	w = newWorldOf(t, warden.RootsVersion-1, storetest.Manager(warden.NewID()))
	_, err = call(t.Context(), w.Server, "RotateCA", &api.RotateCARequest{})
	wantError(t, "beside older managers", err, warden.CodeUnsupported, "older managers")
	_, err = call(t.Context(), w.Server, "RequestIssuing", &api.RequestIssuingRequest{})
	wantError(t, "a CSR beside older managers", err, warden.CodeUnsupported, "older managers")
}
