package dispatcher_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A node that has gone back to an older release connects before its record shows that. It does not
// know shares, and would start the task on an empty local volume.
func TestNodeOfAnOlderReleaseGetsNoShare(t *testing.T) {
	for version, want := range map[uint32]int{warden.NetworkSharesVersion - 1: 0, warden.NetworkSharesVersion: 1} {
		synctest.Test(t, func(t *testing.T) {
			web := task('a', strings.Repeat("n", warden.IDLength))
			web.Spec.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data",
				DriverOptions: map[string]string{"type": "nfs", "device": "nas:/web"}}}
			m, got := newManager(t, store.Wrap(web)), -1
			_, _ = m.serve(t.Context(), &node{
				describe: func(context.Context) (*api.DescribeReply, error) {
					return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: &api.NodeDescription{Hostname: "n", ApplyVersion: version}}, nil
				},
				assign: func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
					set, err := s.Recv()
					got = len(set.GetPutTasks())
					return err
				},
			})
			if got != want {
				t.Errorf("a node of apply version %d gets %d tasks, want %d", version, got, want)
			}
		})
	}
}

// A task that already runs on an older node stays there.
func TestNodeOfAnOlderReleaseGetsNoNewTaskUnderAnEgressList(t *testing.T) {
	for state, want := range map[api.TaskState]int{api.TaskState_TASK_ASSIGNED: 0, api.TaskState_TASK_RUNNING: 1} {
		synctest.Test(t, func(t *testing.T) {
			web := task('a', strings.Repeat("n", warden.IDLength))
			web.Status = &api.TaskStatus{State: state}
			cluster := &api.Cluster{Id: warden.NewID(), LeafTtlNs: int64(warden.LeafTTLDefault), ApplyVersion: warden.EgressVersion}
			m, got := newManager(t, store.Wrap(web), store.Wrap(cluster)), -1
			zone := api.Clone(m.store.View().Zone(web.Spec.Zone))
			zone.TaskPolicy = &api.TaskPolicy{EgressListed: true}
			storetest.Propose(t, m.store, store.Put(zone, zone.Meta.GetVersion()))
			_, _ = m.serve(t.Context(), &node{
				describe: func(context.Context) (*api.DescribeReply, error) {
					return &api.DescribeReply{TimeNs: time.Now().UnixNano(),
						Description: &api.NodeDescription{Hostname: "n", ApplyVersion: warden.EgressVersion - 1}}, nil
				},
				assign: func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
					set, err := s.Recv()
					got = len(set.GetPutTasks())
					return err
				},
			})
			if got != want {
				t.Errorf("an older node gets %d tasks in the state %v, want %d", got, state, want)
			}
		})
	}
}
