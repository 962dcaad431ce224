package dispatcher_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A move to a node that claims the volume is refused, with the advice to confirm the claim. The
// node does not repeat its description, so the claim must outlast the record that the move makes.
func TestAClaimOutlastsAFailedMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t, store.Wrap(&api.Cluster{Id: warden.NewID(), ApplyVersion: warden.ApplyVersion}))
		claims := []*api.ClaimedVolume{{Name: "data", Zone: m.store.View().Node(m.nodeID).GetZone()}}
		says := &api.NodeDescription{Hostname: "w1", Volumes: claims}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.serve(ctx, &node{describe: func(context.Context) (*api.DescribeReply, error) {
			reply := &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: says}
			says = nil
			return reply, nil
		}})
		hold := &api.VolumeHold{Id: warden.NewID(), Incoming: true}
		for _, step := range []api.HoldVolume_Step{api.HoldVolume_TAKE, api.HoldVolume_RELEASE} {
			storetest.Propose(t, m.store, &api.Operation{Of: &api.Operation_HoldVolume{
				HoldVolume: &api.HoldVolume{Step: step, NodeId: m.nodeID, Name: "data", Hold: hold}}})
			time.Sleep(2 * warden.HeartbeatPeriod)
		}
		if got := m.Claims(); len(got) != 1 || len(got[0].Description.GetVolumes()) != 1 {
			t.Errorf("Claims() = %v, want a description with the volume", got)
		}
	})
}
