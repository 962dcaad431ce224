package control_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

// aheadWorld returns a world whose last change lies a year ahead, and whose root CA was made at
// rootMade.
func aheadWorld(t *testing.T, version uint32, rootMade time.Time, place api.RootPlace) *world {
	t.Helper()
	key, err := ca.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	self, c := warden.NewID(), storetest.Cluster(warden.NewID())
	if c.RootCert, err = ca.SignRoot(c.Id, key, rootMade); err != nil {
		t.Fatal(err)
	}
	c.ApplyVersion, c.RootPlace, c.Meta = version, place, &api.Meta{Version: 1, Index: 1, UpdatedNs: time.Now().AddDate(1, 0, 0).UnixNano()}
	w := newWorld(t)
	w.store = storetest.Open(t, c.Id, self, store.Wrap(c), store.Wrap(storetest.Zone(warden.DefaultZone)), store.Wrap(storetest.Token(api.Role_ROLE_WORKER)))
	w.config.Store = w.store
	w.Server = control.New(w.config)
	return w
}

func TestResetTime(t *testing.T) {
	w := aheadWorld(t, warden.ApplyVersion, time.Now(), api.RootPlace_ROOT_PLACE_STATE)
	generation := w.store.View().Cluster().IssuingGeneration
	reply := do[*api.ResetTimeReply](t, w.Server, "ResetTime", &api.ResetTimeRequest{})
	if done := strings.Join(reply.Done, "\n"); reply.FromNs <= reply.ToNs || !strings.Contains(done, "join tokens (1)") || !strings.Contains(done, "rotated the issuing CA") {
		t.Errorf("ResetTime = %v", reply)
	}
	if log := w.log.String(); !strings.Contains(log, `level=WARN msg="reset the cluster's time`) {
		t.Errorf("the log does not have the reset:\n%s", log)
	}
	do[*api.ChangeReply](t, w.Server, "CreateZone", &api.CreateZoneRequest{Name: "after"})
	if again := do[*api.ResetTimeReply](t, w.Server, "ResetTime", &api.ResetTimeRequest{}); again.FromNs != 0 || w.store.View().Cluster().IssuingGeneration != generation+1 {
		t.Errorf("a second ResetTime = %v, and the issuing CA went from %d to %d", again, generation, w.store.View().Cluster().IssuingGeneration)
	}
}

// A cluster that froze under an earlier release cannot raise its apply version: the reset does
// that.
func TestResetTimeAfterAnUpgrade(t *testing.T) {
	w := aheadWorld(t, warden.ResetTimeVersion-1, time.Now(), api.RootPlace_ROOT_PLACE_STATE)
	common := uint32(warden.OldestVersion - 1)
	w.config.CommonVersion = func() uint32 { return common }
	s := control.New(w.config)
	_, err := call(t.Context(), s, "ResetTime", &api.ResetTimeRequest{})
	wantError(t, "ResetTime beside an older manager", err, warden.CodeUnsupported, "waits for its upgrade")
	common++
	if reply := do[*api.ResetTimeReply](t, s, "ResetTime", &api.ResetTimeRequest{}); reply.FromNs == 0 {
		t.Errorf("ResetTime = %v", reply)
	}
}

// The operator needs the reset in order to replace a CA whose root key is not at hand.
func TestResetTimeWithoutTheRootKey(t *testing.T) {
	w := aheadWorld(t, warden.ApplyVersion, time.Now(), api.RootPlace_ROOT_PLACE_FILE)
	w.cluster.issuing = errors.New("no root key")
	if reply := do[*api.ResetTimeReply](t, w.Server, "ResetTime", &api.ResetTimeRequest{}); reply.FromNs == 0 || !strings.Contains(strings.Join(reply.Todo, "\n"), "--root-in FILE") {
		t.Errorf("ResetTime = %v", reply)
	}
}

// A clock that is before the root CA is more likely wrong than the root.
func TestResetTimeBeforeTheRoot(t *testing.T) {
	w := aheadWorld(t, warden.ApplyVersion, time.Now().AddDate(1, 0, 0), api.RootPlace_ROOT_PLACE_FILE)
	_, err := call(t.Context(), w.Server, "ResetTime", &api.ResetTimeRequest{})
	wantError(t, "ResetTime", err, warden.CodeClock, "the root CA is only valid from")
	if reply := do[*api.ResetTimeReply](t, w.Server, "ResetTime", &api.ResetTimeRequest{Force: true}); !strings.Contains(strings.Join(reply.Todo, "\n"), "replace the root CA") {
		t.Errorf("ResetTime with force = %v", reply)
	}
	if unwell := do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Unwell; !strings.Contains(strings.Join(unwell, "\n"), "the root CA is only valid from") {
		t.Errorf("Status does not name the root CA: %q", unwell)
	}
}
