package cluster

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/nodes"
	"warden/internal/clients/finding"
	"warden/internal/keys/keyio"
	"warden/internal/sensitive"
)

// TestScreens checks the full output of `status` and of other reports for nodes in various states.
func TestScreens(t *testing.T) {
	hosts, states := clitest.Nodes()
	var out bytes.Buffer
	show := func(name string, err error) {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		fmt.Fprintf(&out, "# ^ %s\n", name)
	}
	manager := &health{
		info: &api.InfoReply{State: "running", ClusterId: "cluster", NodeId: hosts[1].Id, Role: api.Role_ROLE_MANAGER, Zone: "default",
			Hostname: "m1", Version: "1.0.0", StateDir: "/var/lib/warden",
			Executor: "process", Address: "192.0.2.1:2377", SessionManager: hosts[1].Id, SessionSinceNs: clitest.Before(time.Hour),
			Tasks:       []string{"a", "b"},
			LeafSubject: "CN=m1,O=cluster,OU=manager", LeafNotAfterNs: clitest.Now.Add(48 * time.Hour).UnixNano()},
		cluster: &api.StatusReply{LeaderId: hosts[1].Id, LeaderHostname: "m1", AppliedIndex: 11, CommitIndex: 12, Autolock: true,
			Managers: 3, ManagersReachable: 1, Workers: 1, TasksRunning: 1,
			TasksWanted: 2, Services: 1, Secrets: 4, Nodes: states,
			Findings:     finding.List{finding.Other.New("2 managers do not answer"), finding.OtherNote.New("old-key: m2")},
			Certificates: []string{"m1: 48 hours left"},
			Problems: []*api.TaskProblem{{TaskId: "t3", ServiceName: "web", Slot: 2, State: "pending", Reason: "no suitable node"},
				{TaskId: "t1", ServiceName: "web", Slot: 1, State: "failed"}}},
		nodes: linesIn(t, (*cli.Lines)(clitest.NodeLines(hosts, states, nil))),
	}
	show("status of a manager", manager.write(&out, clitest.Now))
	worker := &health{info: &api.InfoReply{State: "running", NodeId: hosts[0].Id, Role: api.Role_ROLE_WORKER, Zone: "pci", Hostname: "w2",
		LeafNotAfterNs: clitest.Before(time.Hour)}}
	show("status of a lost worker", worker.write(&out, clitest.Now))
	early := &health{info: &api.InfoReply{State: "running", NodeId: hosts[0].Id, Role: api.Role_ROLE_WORKER, Zone: "pci", Hostname: "w2",
		SessionManager: hosts[1].Id,
		SessionSinceNs: clitest.Before(time.Minute), LeafNotBeforeNs: clitest.Now.Add(time.Hour).UnixNano(),
		LeafNotAfterNs: clitest.Now.Add(48 * time.Hour).UnixNano()}}
	show("status of a worker whose clock is behind", early.write(&out, clitest.Now))
	locked := &health{info: &api.InfoReply{State: "locked", NodeId: hosts[1].Id, Hostname: "m1", UnlockKeyId: "key0000001"}}
	show("status of a locked manager", locked.write(&out, clitest.Now))
	mute := &health{info: &api.InfoReply{State: "running", Role: api.Role_ROLE_MANAGER, NodeId: hosts[1].Id, Hostname: "m1"},
		clusterErr: warden.Errorf(warden.CodeTimeout, "asking", "no answer")}
	show("status of a manager that does not answer", mute.write(&out, clitest.Now))
	show("node rm of a manager",
		nodes.WriteRemoval(&out, &api.RemoveNodeReply{Id: hosts[2].Id, Hostname: "m2", Role: api.Role_ROLE_MANAGER, AllSecrets: true,
			Exposures: []*api.Exposure{{SecretName: "db", Version: 1, FirstNs: clitest.Before(time.Hour), LastNs: clitest.Before(time.Minute)}},
			Done:      []string{"all join tokens were revoked", "the cluster keyset was rotated"},
			Todo:      []string{"give every secret a new value"}}, false, false))
	show("node rm of a worker that held nothing",
		nodes.WriteRemoval(&out, &api.RemoveNodeReply{Id: hosts[0].Id, Hostname: "w2", Role: api.Role_ROLE_WORKER}, true, false))
	show("node rm", nodes.WriteRemoval(&out, &api.RemoveNodeReply{Id: hosts[0].Id, Hostname: "w2", Role: api.Role_ROLE_WORKER}, false, false))
	writeInit(&out, &api.InitReply{NodeId: hosts[1].Id}, nil, false)
	show("swarm init", nil)
	writeInit(&out, &api.InitReply{NodeId: hosts[1].Id},
		&api.CreateTokenReply{Token: clitest.Token, Addresses: []string{"192.0.2.1:2377"}}, true)
	show("swarm init, with a token", nil)
	writeInit(&out, &api.InitReply{NodeId: hosts[1].Id}, nil, true)
	fixed := keyio.Unlock
	fixed.Key = func([]byte) (string, sensitive.Bytes, error) {
		return "key0000001", sensitive.New([]byte(clitest.UnlockKey)), nil
	}
	key, _ := new(keyio.Flags).New(fixed)
	show("swarm init --autolock", key.Write(&out, false))
	show("swarm join-token", writeToken(&out, &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER},
		&api.CreateTokenReply{Id: "tok", Token: clitest.Token, ExpiresNs: clitest.Before(-time.Hour)}, "", clitest.Now))
	clitest.Golden(t, "screens.txt", out.Bytes())

	for name, want := range map[*health]warden.Code{manager: warden.CodeUnavailable, worker: warden.CodeUnavailable, locked: warden.CodeLocked,
		mute: warden.CodeUnavailable,
		{info: &api.InfoReply{State: "running", Role: api.Role_ROLE_WORKER, SessionManager: "m"}}: ""} {
		if err := name.verdict(clitest.Now); warden.CodeOf(err) != want {
			t.Errorf("verdict(%v) = %v, want %q", name.info, err, want)
		}
	}
}

func linesIn(t *testing.T, l *cli.Lines) (all []*api.Line) {
	t.Helper()
	for line, err := range l.Each() {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, line)
	}
	return all
}
