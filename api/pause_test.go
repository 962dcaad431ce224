package api_test

import (
	"regexp"
	"strings"
	"testing"

	"warden/api"
)

// The hint for a paused update names the commands that fit: rollback only if there is a previous
// spec, and the signer only for an update in a guarded zone.
func TestPauseHint(t *testing.T) {
	const update, rollback = api.UpdateState_UPDATE_PAUSED, api.UpdateState_UPDATE_ROLLBACK_PAUSED
	worked := &api.PreviousSpec{}
	for _, test := range []struct {
		status   *api.UpdateStatus
		previous *api.PreviousSpec
		guarded  bool
		want     string
	}{
		{&api.UpdateStatus{State: update}, worked, false, "logs ps rollback update"},
		{&api.UpdateStatus{State: update}, worked, true, "logs ps rollback update signer"},
		{&api.UpdateStatus{State: update}, nil, false, "logs ps update"},
		{&api.UpdateStatus{State: rollback}, nil, false, "logs ps update"},
		{&api.UpdateStatus{State: rollback}, worked, false, "logs ps rollback update"},
		{&api.UpdateStatus{State: update, Rebalances: true}, worked, true, "logs ps rebalance"},
	} {
		s := &api.Service{Spec: &api.ServiceSpec{Name: "web"}, UpdateStatus: test.status, Previous: test.previous}
		var got []string
		for _, m := range regexp.MustCompile(`wardenctl service (\w+) web|(signer)`).FindAllStringSubmatch(s.PauseHint(test.guarded), -1) {
			got = append(got, m[1]+m[2])
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("PauseHint(%v) of %v names %q, want %s", test.guarded, s, got, test.want)
		}
	}
}
