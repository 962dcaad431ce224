package control_test

import (
	"testing"
	"time"

	"warden/api"
	"warden/control/internal/cluster"
)

func TestStaticKeysAreReportedBeforeTheyExpire(t *testing.T) {
	now := time.Now()
	key := func(age, left int) *api.OperatorKey { // in days
		return &api.OperatorKey{Static: true, IssuedNs: now.AddDate(0, 0, -age).UnixNano(), ExpiresNs: now.AddDate(0, 0, left).UnixNano()}
	}
	renewing, exported, fromOIDC := key(89, 1), key(89, 1), key(89, 1)
	renewing.Static, exported.ParentId, fromOIDC.Oidc = false, "parent", &api.OIDCLogin{}
	for name, c := range map[string]struct {
		keys []*api.OperatorKey
		want int
	}{
		"13 of 90 days left":  {[]*api.OperatorKey{key(77, 13)}, 1},
		"15 of 90 days left":  {[]*api.OperatorKey{key(75, 15)}, 0},
		"3 of 7 days left":    {[]*api.OperatorKey{key(4, 3)}, 0},
		"expired":             {[]*api.OperatorKey{key(91, -1)}, 1},
		"expired long ago":    {[]*api.OperatorKey{key(105, -15)}, 0},
		"replaced":            {[]*api.OperatorKey{key(89, 1), key(0, 90)}, 0},
		"other kinds of keys": {[]*api.OperatorKey{renewing, exported, fromOIDC}, 0},
	} {
		if got := cluster.ExpiringKeys([]*api.Operator{{Name: "ci", Keys: c.keys}}, now); len(got) != c.want || len(got.Problems()) > 0 {
			t.Errorf("ExpiringKeys(%s) = %v, want %d warnings", name, got, c.want)
		}
	}
}
