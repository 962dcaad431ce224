package agent

import (
	"context"
	"log/slog"
	"testing"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

type setStream = grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]

// zoneSets is a manager's stream whose sets are for one zone.
type zoneSets struct {
	setStream
	zone string
}

func (zoneSets) Context() context.Context { return context.Background() }

func (z zoneSets) Recv() (*api.NetworkSet, error) {
	return &api.NetworkSet{Settings: &api.NetworkSettings{Zone: z.zone}}, nil
}

// quietNetwork receives one set and returns nil, even if Recv fails.
type quietNetwork struct{ Network }

func (quietNetwork) Feed(manager setStream) error {
	_, _ = manager.Recv()
	return nil
}

// The manager learns why a set was refused, whatever the network returns.
func TestNetworkSetOfAnotherZone(t *testing.T) {
	s := &session{a: New(Config{Network: quietNetwork{}, Logger: slog.New(slog.DiscardHandler)}), zone: "own"}
	for zone, want := range map[string]warden.Code{"own": "", "other": warden.CodeWrongZone} {
		if err := s.Network(zoneSets{zone: zone}); warden.CodeOf(err) != want {
			t.Errorf("Network(a set for zone %s) = %v, want [%s]", zone, err, want)
		}
	}
}
