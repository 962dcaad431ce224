package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/internal/clients/finding"
	"warden/store"
)

// This file has the operators' part in the handling of silent nodes: the heartbeat and the brake.
// Package liveness works the brake.

func heartbeatWarnings(period time.Duration) []string {
	if period >= warden.HeartbeatPeriod {
		return nil
	}
	return []string{fmt.Sprintf("a node is down after %s, but can need %s to move to another manager: "+
		"if its connection to one manager fails, healthy tasks can be replaced",
		warden.HeartbeatsMissedMax*period, warden.NodeDownAfter)}
}

// braked returns the host names of the nodes whose tasks the brake holds, by zone.
func braked(v *store.View, states []*api.NodeState) map[string][]string {
	zones := map[string][]string{}
	for _, s := range states {
		if n := v.Node(s.GetNodeId()); s.GetAbsence().Held() && slices.ContainsFunc(v.TasksByNode(n.GetId()), (*api.Task).Absent) {
			zones[n.GetZone()] = append(zones[n.GetZone()], n.GetHostname())
		}
	}
	return zones
}

// Brakes finds each zone in which the brake holds tasks.
func Brakes(v *store.View, states []*api.NodeState) (found finding.List) {
	zones := braked(v, states)
	for _, zone := range slices.Sorted(maps.Keys(zones)) {
		slices.Sort(zones[zone])
		found.Add(finding.BrakeOn, zone, zones[zone])
	}
	return found
}

// releaseBrake lets the tasks of all nodes that are silent now be replaced. The time is stored, so
// that the release outlives the leader. Nodes that fall silent later can engage the brake again.
func releaseBrake(ctx context.Context, s *core.Call, r *api.UpdateClusterRequest) (*api.ChangeReply, error) {
	const op = "releasing the brake"
	if !proto.Equal(r, &api.UpdateClusterRequest{ReleaseBrake: true}) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the same call cannot change settings")
	}
	var warnings []string
	reply, err := Change(ctx, s, "release brake", func(c *api.Cluster) (bool, error) {
		v := s.Seen()
		if len(braked(v, s.Cluster.NodeStates(core.NodeIDs(v.Nodes())))) == 0 {
			warnings = []string{"the brake holds no task, so nothing was changed"}
			return false, nil
		}
		c.BrakeReleasedNs, warnings = time.Now().UnixNano(), nil
		return true, nil
	})
	if err == nil {
		reply.Warnings = append(reply.Warnings, warnings...)
	}
	return reply, err
}
