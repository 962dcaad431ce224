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
)

// tasksSent returns the number of tasks in the first set that a node of the apply version gets.
func tasksSent(t *testing.T, m *manager, version uint32) int {
	got := -1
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
	return got
}

// The node's record shows today's version, as it does right after the node has gone back to an
// older release. The version that the node reports in its session counts.
func TestAnOlderNodeKeepsItsTasksAndGetsNoNewOne(t *testing.T) {
	const assigned, running, shutdown = api.TaskState_TASK_ASSIGNED, api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	for _, c := range []struct {
		version        uint32
		state, desired api.TaskState
		want           int
	}{
		{warden.OldestVersion, assigned, running, 1},
		{warden.OldestVersion - 1, assigned, running, 0},
		{warden.OldestVersion - 1, running, running, 1},
		{warden.OldestVersion - 1, running, shutdown, 1},
		{warden.OldestVersion - 1, assigned, shutdown, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			web := task('a', strings.Repeat("n", warden.IDLength))
			web.Status, web.DesiredState = &api.TaskStatus{State: c.state}, c.desired
			if got := tasksSent(t, newManager(t, store.Wrap(web)), c.version); got != c.want {
				t.Errorf("%+v: the node gets %d tasks", c, got)
			}
		})
	}
}

// After a recovery, exclusive services wait until each node has said that it runs no strays.
func TestOnlyAWorkerWithoutExclusiveTasksNeedNotReportItsStrays(t *testing.T) {
	for version, want := range map[uint32]bool{warden.ExclusiveVersion - 1: true, warden.ExclusiveVersion: false} {
		synctest.Test(t, func(t *testing.T) {
			m := newManager(t, store.Wrap(&api.Node{Id: strings.Repeat("n", warden.IDLength), Hostname: "n", Zone: "default",
				LeafZone: "default", Strays: api.Strays_STRAYS_ON_NODE}))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go m.serve(ctx, &node{describe: func(context.Context) (*api.DescribeReply, error) {
				return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: &api.NodeDescription{Hostname: "n", ApplyVersion: version}}, nil
			}})
			time.Sleep(2 * warden.HeartbeatPeriod)
			if got := m.Claims()[0].NoStrays; got != want {
				t.Errorf("NoStrays of a silent node of apply version %d = %t, want %t", version, got, want)
			}
		})
	}
}
