package services

import (
	"context"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
)

// crashing is a fake manager whose only service has a failed task.
type crashing struct {
	api.ControlClient
	update api.UpdateState
}

func (crashing) ExplainPlacement(context.Context, *api.ExplainPlacementRequest, ...grpc.CallOption) (*api.ExplainPlacementReply, error) {
	return &api.ExplainPlacementReply{Nodes: []*api.NodeVerdict{{Hostname: "w1"}}}, nil
}

func (m crashing) Browse(ctx context.Context, r *api.BrowseRequest, _ ...grpc.CallOption) (api.Control_BrowseClient, error) {
	return clitest.BrowseClient(ctx, m, r)
}

func (m crashing) List(_ context.Context, r *api.ListRequest, _ ...grpc.CallOption) (*api.ListReply, error) {
	return &api.ListReply{Objects: map[api.Kind][]*api.Object{
		api.Kind_KIND_SERVICE: {{Of: &api.Object_Service{Service: &api.Service{Id: "s", Spec: &api.ServiceSpec{Name: "web"},
			UpdateStatus: &api.UpdateStatus{State: m.update}}}}},
		api.Kind_KIND_TASK: {{Of: &api.Object_Task{Task: &api.Task{ServiceId: "s", DesiredState: api.TaskState_TASK_RUNNING,
			Status: &api.TaskStatus{State: api.TaskState_TASK_FAILED}}}}},
	}[r.Kind]}, nil
}

func TestExplainNamesTheLogsOnce(t *testing.T) {
	for _, update := range []api.UpdateState{0, api.UpdateState_UPDATE_PAUSED} {
		var said strings.Builder
		c := &cli.Run{Console: ui.Console{Stdout: &ui.CheckedWriter{W: io.Discard}, Stderr: &said}}
		d := &cli.Daemon{Control: crashing{update: update}}
		if err := explainPlacement(c, t.Context(), d, &cli.ListFlags{}, 0, &api.ExplainPlacementRequest{Reference: "web"}); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"0 of 1 node would take a task", "the only task fails", "`wardenctl service logs web`"} {
			if strings.Count(said.String(), want) != 1 {
				t.Errorf("explainPlacement(update %v) says %q, want %q once", update, &said, want)
			}
		}
	}
}
