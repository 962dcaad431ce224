package await

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/convergence"
)

// The lines for a terminal have no control characters, and they fit on the screen.
func TestProgressLines(t *testing.T) {
	one := convergence.Progress{Total: 2,
		Slots: []convergence.Slot{{Number: 2, State: api.TaskState_TASK_PENDING, Reason: "exit code 1; waiting 1s\x1b[2J"}}}
	if got := strings.Join(progressLines(one, "web", 10), "\n"); strings.Contains(got, "\x1b") ||
		!strings.Contains(got, `web.2: pending   exit code 1; waiting 1s\x1b[2J`) {
		t.Errorf("progressLines() = %q, want the reason without control characters", got)
	}
	many := convergence.Progress{Total: 1000, Slots: make([]convergence.Slot, 1000)}
	for i := range many.Slots {
		many.Slots[i] = convergence.Slot{Number: uint64(i + 1), Reason: "no suitable node"}
	}
	if got := len(progressLines(many, "web", 10)); got > 10 {
		t.Errorf("progressLines(10) = %d lines, want at most 10", got)
	}
}

// laggingManager is a fake manager whose replica is behind the leader. A read through the leader
// shows a paused update, but a local read does not show the pause yet.
type laggingManager struct {
	api.ControlClient
	rebalances bool
}

func (m laggingManager) List(_ context.Context, r *api.ListRequest, _ ...grpc.CallOption) (*api.ListReply, error) {
	if r.Kind != api.Kind_KIND_SERVICE {
		return &api.ListReply{}, nil
	}
	s := &api.Service{Id: "id", Spec: &api.ServiceSpec{Name: "web", Replicas: 1, Task: &api.TaskSpec{}}}
	if !r.Local {
		s.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED, Rebalances: m.rebalances}
	}
	return &api.ListReply{Objects: []*api.Object{{Of: &api.Object_Service{Service: s}}}}, nil
}

func (m laggingManager) Browse(ctx context.Context, r *api.BrowseRequest, _ ...grpc.CallOption) (api.Control_BrowseClient, error) {
	return clitest.BrowseClient(ctx, m, r)
}

func TestAPauseHasItsWholeHintOnALaggingManager(t *testing.T) {
	for verb, rebalances := range map[string]bool{"update": false, "rebalance": true} {
		c, cmd := cli.New(nil, io.Discard, io.Discard), &cobra.Command{}
		var a Flags
		a.Add(c, cmd)
		a.detach, c.Timeout = false, PollPeriod
		cmd.SetContext(t.Context())
		err := a.Service(t.Context(), &cli.Daemon{Control: laggingManager{rebalances: rebalances}}, "id", "web", "updated")
		for _, want := range []string{"`wardenctl service logs web`", "`wardenctl service " + verb + " web`"} {
			if hint := warden.HintOf(err); !strings.Contains(hint, want) {
				t.Errorf("Service(a paused %s) = %v with the hint %q, want %s in the hint", verb, err, hint, want)
			}
		}
	}
}

func TestWarnOfGaps(t *testing.T) {
	global := &api.Service{Spec: &api.ServiceSpec{Mode: api.ServiceMode_SERVICE_MODE_GLOBAL}}
	for _, c := range []struct {
		service  *api.Service
		progress convergence.Progress
		want     string
	}{
		{&api.Service{}, convergence.Progress{}, ""},
		{global, convergence.Progress{Total: 1}, ""},
		{global, convergence.Progress{}, "no node fits service web, so it has no tasks: see `wardenctl service explain web`"},
		{global, convergence.Progress{Total: 1, Silent: []*api.HostPort{{Port: 443}}}, "web runs, but nothing listens on port 443"},
	} {
		var got strings.Builder
		(&Flags{C: cli.New(nil, io.Discard, &got)}).WarnOfGaps("web", c.service, c.progress)
		if !strings.Contains(got.String(), c.want) || c.want == "" && got.Len() > 0 {
			t.Errorf("WarnOfGaps(%v, %v) = %q, want %q", c.service, c.progress, got.String(), c.want)
		}
	}
}
