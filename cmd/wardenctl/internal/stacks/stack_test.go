package stacks

import (
	"context"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/convergence"
	"warden/stack"
)

func TestStackProgressFitsTheScreen(t *testing.T) {
	w := &stack.Watch{}
	for range 100 {
		w.Services = append(w.Services,
			&stack.Watched{Change: &stack.Change{Name: "up"}, Settled: true, Progress: convergence.Progress{Verdict: convergence.Converged}})
	}
	w.Services[99] = &stack.Watched{Change: &stack.Change{Name: "web"},
		Progress: convergence.Progress{Total: 1, Slots: []convergence.Slot{{State: api.TaskState_TASK_FAILED, Reason: "\x1b[2J"}}}}
	if got, want := stackProgress(w, 5),
		[]string{"overall progress: 99 out of 100 services", `web: 0/1 failed: \x1b[2J`}; !slices.Equal(got, want) {
		t.Errorf("stackProgress() = %q, want %q", got, want)
	}
}

func TestContextBeforeStack(t *testing.T) {
	for typed, want := range map[string]string{
		"-c prod stack deploy -c f app":        "--context prod stack deploy -c f app",
		"--timeout 1s -cprod stack config -cf": "--timeout 1s --context=prod stack config -cf",
		"-c stack stack ls":                    "--context stack stack ls",
		"-c prod service create -c stack":      "-c prod service create -c stack",
	} {
		if got := strings.Join(ContextBeforeStack(strings.Fields(typed)), " "); got != want {
			t.Errorf("ContextBeforeStack(%s) = %s, want %s", typed, got, want)
		}
	}
}

// emptyCluster is a manager that has no records.
type emptyCluster struct{ api.ControlClient }

func (emptyCluster) List(context.Context, *api.ListRequest, ...grpc.CallOption) (*api.ListReply, error) {
	return &api.ListReply{}, nil
}

// The hint for a paused update mentions the stack file. The hint for a paused rebalance does not,
// because the file did not cause the rebalance.
func TestOnlyAPausedUpdateBlamesTheFile(t *testing.T) {
	for verdict, want := range map[convergence.Verdict]bool{convergence.Paused: true, convergence.RebalancePaused: false} {
		s := &stack.Watched{Change: &stack.Change{Name: "web"}, Service: &api.Service{}, Progress: convergence.Progress{Verdict: verdict}}
		if _, hint := whyNotUp(t.Context(), &cli.Daemon{Control: emptyCluster{}}, s); strings.Contains(hint, "stack file") != want {
			t.Errorf("the hint for %s = %q, want the stack file in it: %t", verdict, hint, want)
		}
	}
}
