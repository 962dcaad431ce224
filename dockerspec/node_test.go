package dockerspec_test

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

func TestAnOlderWorkerHasAStateThatDockerKnows(t *testing.T) {
	for d, waits := range map[*api.NodeDescription]bool{
		{Executor: "process", ApplyVersion: warden.OldestVersion - 1}: true,
		{Executor: "process", ApplyVersion: warden.OldestVersion}:     false,
		{Hostname: "as a task sees it"}:                               false,
	} {
		n := &api.Node{Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER, Description: d}
		got := dockerspec.FormatNode(n, &api.NodeState{Liveness: api.Liveness_LIVENESS_READY}, &dockerspec.Trust{}).Status
		if got.State != swarm.NodeStateReady || strings.Contains(got.Message, "waits for its upgrade") != waits {
			t.Errorf("FormatNode(%v) has the status %+v, want ready, and a message about the upgrade: %t", d, got, waits)
		}
	}
}
