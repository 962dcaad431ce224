package control_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A zone's offline limit can be set, changed and removed. The reply names the nodes that wait for
// an upgrade.
func TestOfflineLimit(t *testing.T) {
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "CreateZone", &api.CreateZoneRequest{Name: "shops", OfflineLimitNs: int64(time.Hour)})
	set := func(d time.Duration) *api.ChangeReply {
		t.Helper()
		reply := do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "shops", OfflineLimitNs: new(int64(d))})
		if got := time.Duration(w.store.View().Zone("shops").OfflineLimitNs); got != d {
			t.Errorf("the limit is %s, want %s", got, d)
		}
		return reply
	}
	if got := time.Duration(w.store.View().Zone("shops").OfflineLimitNs); got != time.Hour {
		t.Errorf("the limit of the new zone is %s", got)
	}
	if reply := set(2 * time.Hour); len(reply.Warnings) > 0 {
		t.Errorf("warnings %q without nodes", reply.Warnings)
	}
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "shops", HostNetworkForbidden: new(true)})
	if got := time.Duration(w.store.View().Zone("shops").OfflineLimitNs); got != 2*time.Hour {
		t.Errorf("another change of the zone made the limit %s", got)
	}
	set(0)
	short := int64(warden.OfflineLimitMin - time.Second)
	for method, ask := range map[string]proto.Message{
		"UpdateZone": &api.UpdateZoneRequest{Reference: "shops", OfflineLimitNs: &short}, "CreateZone": &api.CreateZoneRequest{Name: "new", OfflineLimitNs: short},
	} {
		_, err := call(t.Context(), w.Server, method, ask)
		wantError(t, method+" with a limit that is too short", err, warden.CodeInvalid, "the offline limit is 59s, but the minimum is 1m0s")
	}

	for name, version := range map[string]uint32{"old": warden.OldestVersion - 1, "new": warden.OldestVersion} {
		token := storetest.Token(api.Role_ROLE_WORKER)
		n := storetest.Node(name, token)
		n.Zone, token.Zone, n.LeafZone = "shops", "shops", "shops"
		n.Description = &api.NodeDescription{Hostname: name, ApplyVersion: version}
		storetest.Propose(t, w.store, store.Put(token, 0))
		storetest.Propose(t, w.store, storetest.Join(n)...)
	}
	if reply := set(time.Hour); len(reply.Warnings) != 1 || !strings.HasSuffix(reply.Warnings[0], "until they are upgraded: old") {
		t.Errorf("the warnings are %q, want the old node alone", reply.Warnings)
	}
}
