package state_test

import (
	"testing"
	"time"

	"warden"
	"warden/api"
)

// TestOfflineLimit checks that a zone's offline limit is either unset or long enough for a manager
// to restart. Before warden.OfflineVersion, a limit cannot be set.
func TestOfflineLimit(t *testing.T) {
	for _, c := range []struct {
		version uint32
		limit   time.Duration
		want    warden.Code
	}{
		{4, warden.OfflineLimitMin, ""}, {4, warden.OfflineLimitMin - 1, warden.CodeInvalid}, {4, -warden.OfflineLimitMin, warden.CodeInvalid}, {4, 1<<63 - 1, ""},
		{3, warden.OfflineLimitMin, warden.CodeInvalid},
	} {
		w := newWorldOf(t, c.version)
		set := func(d time.Duration) *api.Result {
			return w.apply(put(w.s.View().Zone("pci"), func(z *api.Zone) { z.OfflineLimitNs = int64(d) }))
		}
		if r := set(c.limit); r.Code != string(c.want) {
			t.Errorf("a limit of %s under version %d = [%s] %s, want [%s]", c.limit, c.version, r.Code, r.Text, c.want)
		}
		if r := set(0); c.want == "" && (r.Code != "" || w.s.View().Zone("pci").OfflineLimitNs != 0) {
			t.Errorf("no limit after %s = [%s] %s", c.limit, r.Code, r.Text)
		}
	}
}
