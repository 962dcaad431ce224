package control_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
)

func saysLag(r *api.StatusReply) bool {
	return slices.ContainsFunc(r.Findings, func(f *api.Finding) bool { return f.Code == finding.ManagerBehind.Code })
}

// One call gives a follower both the nodes' states and the leader's index. If the follower cannot
// reach that index, it still answers, and says that it lags.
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
		if saysLag(r) != wantsNote {
			t.Errorf("Status() has the notes %q, want a note of the lag: %t", r.Notes, wantsNote)
		}
		if asked != 1 || r.WorkersReady != 1 {
			t.Errorf("Status() = %d ready workers after %d calls to the leader, want 1 and 1", r.WorkersReady, asked)
		}
	}
	check(false)
	// This follower receives no log.
	do[*api.ChangeReply](t, leader.Server, "CreateZone", &api.CreateZoneRequest{Name: "lab"})
	check(true)
}

// A manager that has just started can know the leader before it has any record. Its status must not
// pass for that of an empty cluster.
func TestStatusOfAnEmptyFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newWorld(t)
		do[*api.ChangeReply](t, leader.Server, "CreateZone", &api.CreateZoneRequest{Name: "lab"})
		_, transport := raft.NewInmemTransport(raft.ServerAddress(warden.NewID()))
		s := followerOn(t, transport, leader.runOn)
		announce(t, transport, leader.self, 2)
		if r := do[*api.StatusReply](t, s, "Status", &api.StatusRequest{}); !saysLag(r) {
			t.Errorf("Status() has the notes %q, want a note of the lag", r.Notes)
		}
	})
}

// If the leader changes during a status, the new leader answers. The reply must not report
// no-leader, whose notes suggest `warden recover`.
func TestStatusDuringAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		box := worker("box")
		leader := newWorld(t, box)
		leader.cluster.liveness[box.Id] = api.Liveness_LIVENESS_READY
		_, transport := raft.NewInmemTransport(raft.ServerAddress(warden.NewID()))
		isElected := false
		s := followerOn(t, transport, func(ctx context.Context, f *api.ForwardRequest) (*api.ForwardReply, error) {
			if isElected {
				return leader.runOn(ctx, f)
			}
			announce(t, transport, leader.self, 3)
			isElected = true
			return nil, warden.Errorf(warden.CodeUnavailable, "asking the leader", "another manager became the leader")
		}, box)
		announce(t, transport, warden.NewID(), 2)
		if r := do[*api.StatusReply](t, s, "Status", &api.StatusRequest{}); r.WorkersReady != 1 {
			t.Errorf("Status() = %d ready workers and the problems %q, want the new leader's count of 1", r.WorkersReady, r.Unwell)
		}
	})
}

// announce sends a follower one heartbeat of a leader.
func announce(t *testing.T, transport *raft.InmemTransport, leaderID string, term uint64) {
	t.Helper()
	address := transport.LocalAddr()
	_, sender := raft.NewInmemTransport("")
	sender.Connect(address, transport)
	heartbeat := &raft.AppendEntriesRequest{Term: term,
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leaderID), Addr: []byte(leaderID)}}
	if err := sender.AppendEntries(raft.ServerID(address), address, heartbeat, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
}
