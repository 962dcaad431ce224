package dispatcher_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// A node that refuses these requests would look unreachable, so the manager names the hold itself.
func TestRequestsForTasksNameTheHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t, store.Wrap(&api.Cluster{Id: warden.NewID(), ApplyVersion: warden.ApplyVersion, Restore: &api.Restore{Held: true}}))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.serve(ctx, &node{describe: func(context.Context) (*api.DescribeReply, error) {
			description := &api.NodeDescription{Hostname: "w1", ApplyVersion: warden.ApplyVersion}
			return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: description}, nil
		}})
		time.Sleep(warden.HeartbeatPeriod)
		got := map[string]error{"signal": m.Signal(ctx, m.nodeID, &api.SignalRequest{})}
		for _, start := range []*api.ExecStart{{Command: []string{"sh"}}, {Copy: &api.FileCopy{}}, {Top: true}, {Attach: true}} {
			_, got[start.Word()] = m.OpenExec(ctx, m.nodeID, start)
		}
		for request, err := range got {
			if !strings.Contains(warden.HintOf(err), "swarm resume") {
				t.Errorf("%s during a hold = %v, want the hint to resume", request, err)
			}
		}
	})
}
