package cluster

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
)

func TestAManagerAddsNothingToAGuardedJoinCommand(t *testing.T) {
	for word, want := range map[string]bool{
		"192.0.2.1:2377": true, "[2001:db8::1]:2377": true, "m-1.example:2377": true, clitest.Token: true,
		"--guard": false, "m1 --guard 00": false, "m1;true": false, "$(true)": false, "m1\ntrue": false, "m1#": false,
	} {
		for _, r := range []*api.CreateTokenReply{{Id: "t", Token: word}, {Id: "t", Token: clitest.Token, Addresses: []string{word}}} {
			if err := checkPastable(r); (err == nil) != want {
				t.Errorf("checkPastable(%v) = %v, want success = %t", r, err, want)
			}
		}
	}
}

func TestAZoneKeyGoesToNoHostOfAnotherZone(t *testing.T) {
	keys, err := guard.NewKeys("pci")
	if err != nil {
		t.Fatal(err)
	}
	// The daemon has no other call than Info, so the test panics if the key is sent.
	d := &cli.Daemon{Local: guardedMember{zone: "dmz"}}
	c := &cli.Run{Console: ui.Console{Stdin: strings.NewReader(string(keys.Encode()))}}
	for command, err := range map[string]error{
		"swarm guard": swarmGuard(t.Context(), c, d, nil, "-", ""),
		"swarm join":  mayGetGuard(t.Context(), d, &api.GuardSettings{Keys: keys.Encode()}),
	} {
		if warden.CodeOf(err) != warden.CodeDenied {
			t.Errorf("%s on a host of another zone = %v, want [denied]", command, err)
		}
	}
}

type guardedMember struct {
	api.LocalClient
	zone string
}

func (m guardedMember) Info(context.Context, *api.InfoRequest, ...grpc.CallOption) (*api.InfoReply, error) {
	return &api.InfoReply{NodeId: "n", ApplyVersion: warden.ApplyVersion, Guard: &api.HostGuard{Zone: m.zone}}, nil
}
