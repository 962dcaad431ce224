package control_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func claiming(hostname string, claims ...*api.ClaimedVolume) *api.Node {
	n := worker(hostname)
	n.Description.Volumes = claims
	return n
}

// A node's claim to a volume does not count if it names another zone or an invalid volume name. A
// valid claim makes a service wait only if the service is recreated. A new service gets a warning.
func TestClaimsOfVolumes(t *testing.T) {
	w := newWorld(t, claiming("a", &api.ClaimedVolume{Name: "data", Zone: "default"},
		&api.ClaimedVolume{Name: "cards", Zone: "pci"}, &api.ClaimedVolume{Name: "`id`"}))
	notes := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
	if !strings.Contains(notes, "no record of: data. ") || !strings.Contains(notes, "`wardenctl volume confirm --node a data`") {
		t.Errorf("the notes are %q, want one about the volume data alone", notes)
	}
	_, err := call(t.Context(), w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "cards", Node: "a", Claimed: true})
	wantError(t, "confirming a claim of another zone", err, warden.CodeNotFound, "does not claim")
	for _, c := range []struct {
		name, zone, volume string
		recreated, held    bool
		warning            string
	}{
		{"claimed", "default", "data", true, true, "service claimed waits"},
		{"new", "default", "data", false, false, "claims to have a volume"},
		{"unclaimed", "default", "other", true, false, ""},
		{"nodeless", "pci", "other", true, true, "service nodeless waits"},
		{"early", "pci", "data", false, false, ""},
	} {
		spec := storetest.Mount(storetest.Service(c.name, c.zone), c.volume).Spec
		reply := do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: spec, Recreated: c.recreated})
		warnings := strings.Join(reply.Warnings, "\n")
		if held := w.store.View().Service(reply.Id).VolumesHeld; held != c.held ||
			!strings.Contains(warnings, c.warning) || (warnings == "") != (c.warning == "") {
			t.Errorf("service %s: held = %v, warnings = %q; want %v and %q", c.name, held, warnings, c.held, c.warning)
		}
	}
}

// An operator does not learn the names of nodes in a service's former zone.
func TestLossesInHiddenZones(t *testing.T) {
	db := storetest.Mount(storetest.Service("db", "pci"), "data")
	db.LostVolumes = []*api.LostVolume{{Slot: 1, Name: "data", Hostname: "elsewhere", Zone: "default",
		Cause: api.LossCause_LOSS_CAUSE_SERVICE_MOVED, ReplacedOn: "p1"}}
	vic := &api.Operator{Id: staffID("vic"), Name: "vic", Grants: typedGrants("viewer:pci"),
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	status, err := newWorld(t, []store.Record{db, vic}...).As(staffActor("vic")).Status(t.Context(), &api.StatusRequest{})
	if got := status.String(); err != nil || strings.Contains(got, "elsewhere") || !strings.Contains(got, "accept-empty db") {
		t.Errorf("Status = %v, %v; want the loss without its node", got, err)
	}
}
