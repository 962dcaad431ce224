package control_test

import (
	"context"
	"slices"
	"testing"

	"warden/api"
	"warden/internal/clients/finding"
)

// A follower asks the leader once for a status. If it cannot reach the leader's index, it still
// answers, and says that it lags.
func TestStatusOfAFollowerThatLags(t *testing.T) {
	box := worker("box")
	leader := newWorld(t, box)
	leader.cluster.liveness[box.Id] = api.Liveness_LIVENESS_READY
	asked := 0
	s := follower(t, func(ctx context.Context, f *api.ForwardRequest) (*api.ForwardReply, error) {
		asked++
		return leader.runOn(ctx, f)
	}, box)
	check := func(wantsNote bool) {
		t.Helper()
		asked = 0
		r := do[*api.StatusReply](t, s, "Status", &api.StatusRequest{})
		hasNote := slices.ContainsFunc(r.Findings, func(f *api.Finding) bool { return f.Code == finding.ManagerBehind.Code })
		if hasNote != wantsNote {
			t.Errorf("Status() has the notes %q, want a note of the lag: %t", r.Notes, wantsNote)
		}
		if asked != 1 || r.WorkersReady != 1 {
			t.Errorf("Status() = %d ready workers after %d calls to the leader, want 1 and 1", r.WorkersReady, asked)
		}
	}
	check(false)
	do[*api.ChangeReply](t, leader.Server, "CreateZone", &api.CreateZoneRequest{Name: "lab"}) // This follower receives no log.
	check(true)
}
