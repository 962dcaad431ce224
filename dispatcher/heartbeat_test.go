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

// A claim carries no description that the store has, even if the node repeats the description or
// another node has its host name. The description returns when that name is free.
func TestClaimsLeaveStoredDescriptionsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := &api.Node{Id: warden.NewID(), Hostname: "Taken"}
		m := newManager(t, store.Wrap(other), store.Wrap(&api.Cluster{Id: warden.NewID(), ApplyVersion: warden.ApplyVersion}))
		says := &api.NodeDescription{Hostname: "taken"}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.serve(ctx, &node{describe: func(context.Context) (*api.DescribeReply, error) {
			return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: says}, nil
		}})
		for _, step := range []struct {
			stored *api.DescribeNode
			want   bool
		}{
			{&api.DescribeNode{NodeId: m.nodeID, Description: says}, false},
			{&api.DescribeNode{NodeId: other.Id, Description: &api.NodeDescription{Hostname: "other"}}, true},
			{&api.DescribeNode{NodeId: m.nodeID, Description: says}, false},
		} {
			storetest.Propose(t, m.store, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: step.stored}})
			time.Sleep(2 * warden.HeartbeatPeriod)
			if got := m.Claims(); len(got) != 1 || (got[0].Description != nil) != step.want {
				t.Errorf("after %v: Claims() = %v, want a description: %v", step.stored, got, step.want)
			}
		}
	})
}

func TestAHostNameHasNoInvisibleEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.serve(ctx, &node{describe: func(context.Context) (*api.DescribeReply, error) {
			return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: &api.NodeDescription{Hostname: "\ufeffw1\u00a0"}}, nil
		}})
		time.Sleep(2 * warden.HeartbeatPeriod)
		if got := m.Claims(); len(got) != 1 || got[0].Description.GetHostname() != "w1" {
			t.Errorf("Claims() = %v, want the host name w1", got)
		}
	})
}
