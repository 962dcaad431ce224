package control_test

import (
	"testing"
	"time"

	"warden"
	"warden/api"
)

// The retention is 400 days by default, and can be set from 7 to 3660 days.
func TestAuditRetention(t *testing.T) {
	set := func(w *world, d time.Duration) error {
		_, err := call(t.Context(), w.Server, "UpdateCluster", &api.UpdateClusterRequest{AuditRetentionNs: int64(d)})
		return err
	}
	shows := func(w *world, want time.Duration) {
		t.Helper()
		if got := time.Duration(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).AuditRetentionNs); got != want {
			t.Errorf("the status has a retention of %s, want %s", got, want)
		}
	}
	w := newWorld(t)
	for _, d := range []time.Duration{-1, api.AuditRetentionMin - 1, api.AuditRetentionMax + 1} {
		wantError(t, "a retention of "+d.String(), set(w, d), warden.CodeInvalid, "from 7 to 3660 days", "--audit-retention")
	}
	shows(w, 400*24*time.Hour)
	for _, d := range []time.Duration{api.AuditRetentionMin, api.AuditRetentionMax} {
		if err := set(w, d); err != nil {
			t.Fatal(err)
		}
		shows(w, d)
	}
}
