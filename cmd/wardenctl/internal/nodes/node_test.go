package nodes

import (
	"bytes"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/clusterhealth"
)

// A manager is shown as reachable only if it also has a vote.
func TestManagerStatus(t *testing.T) {
	manager := &api.Node{Role: api.Role_ROLE_MANAGER, DesiredRole: api.Role_ROLE_MANAGER}
	for want, st := range map[string]*api.NodeState{
		"Leader":      {Leader: true, Reachable: true, Raft: "voter"},
		"Reachable":   {Reachable: true, Raft: "voter"},
		"Nonvoter":    {Reachable: true, Raft: "nonvoter"},
		"Unreachable": {Raft: "nonvoter"},
	} {
		if got := managerStatus(manager, st); got != want {
			t.Errorf("managerStatus(%v) = %q, want %q", st, got, want)
		}
	}
	worker := &api.Node{Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER}
	if got := managerStatus(worker, &api.NodeState{Reachable: true, Raft: "voter"}); got != "" {
		t.Errorf("a worker is shown as %q", got)
	}
}

func TestAnIncompleteListOfSecretsPromisesNothing(t *testing.T) {
	var out bytes.Buffer
	reply := &api.RemoveNodeReply{Id: warden.NewID(), Role: api.Role_ROLE_WORKER, Todo: []string{clusterhealth.AboutIncomplete + "a gap"}}
	if err := WriteRemoval(&out, reply, true, false); err != nil || !strings.Contains(out.String(), "The cluster knows of none") {
		t.Errorf("writeRemoval() = %q, %v, want no claim that the node never had a secret", &out, err)
	}
}

func TestARotationReportsLoginsItself(t *testing.T) {
	reply := &api.RemoveNodeReply{Id: warden.NewID(), Todo: []string{clusterhealth.AboutLogin + "registry.example"}}
	for _, rotates := range []bool{false, true} {
		var out bytes.Buffer
		if err := WriteRemoval(&out, reply, true, rotates); err != nil || strings.Contains(out.String(), "registry.example") == rotates {
			t.Errorf("WriteRemoval(rotates: %t) = %q, %v, want the login's step only without a rotation", rotates, &out, err)
		}
	}
}
