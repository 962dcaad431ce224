package control_test

import (
	"context"
	"testing"
	"testing/synctest"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
)

const someRecipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

// A refusal comes before any task is stopped or any node is asked.
func TestVolumeTransferRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, old, down := worker("w1"), worker("old"), worker("down")
		w1.Description, old.Description = &api.NodeDescription{ApplyVersion: warden.VolumeTransferVersion},
			&api.NodeDescription{ApplyVersion: 12}
		on := func(n *api.Node) *api.Volume {
			return &api.Volume{Id: store.VolumeID(n.Id, "data"), NodeId: n.Id, Name: "data"}
		}
		w := newWorld(t, w1, old, down, on(w1), on(old), on(down))
		w.cluster.liveness[w1.Id], w.cluster.liveness[down.Id] = api.Liveness_LIVENESS_READY, api.Liveness_LIVENESS_DOWN
		w.config.OpenTransfer = func(context.Context, *api.TransferStart) (*api.TransferCall, error) {
			return nil, warden.Errorf(warden.CodeInternal, "", "a node was asked")
		}
		s, before := control.New(w.config).As(root), w.store.View().Index()
		for _, c := range []struct {
			node, to, recipient string
			code                warden.Code
			text                string
		}{
			{"old", "", someRecipient, warden.CodeUnsupported, "upgrade the node"},
			{"w1", "old", "", warden.CodeUnsupported, "upgrade the node"},
			{"old", "w1", "", warden.CodeUnsupported, "upgrade the node"},
			{"down", "", someRecipient, warden.CodeUnavailable, "node down does not answer"},
			{"", "", someRecipient, warden.CodeAmbiguous, "--node"},
			{"w1", "", "age1", warden.CodeInvalid, ""},
			{"w1", "w1", "", warden.CodeInvalid, "are the same"},
		} {
			call := s.BackUpVolume
			if c.to != "" {
				call = s.MoveVolumes
			}
			r := &api.VolumeTransferRequest{References: []string{"data"}, Node: c.node, To: c.to, Recipients: []string{c.recipient}}
			err := call(r, &stream[api.TransferOutput]{ctx: t.Context(), send: func(*api.TransferOutput) error { return nil }})
			wantError(t, r.String(), api.FromError(err), c.code, c.text)
		}
		if after := w.store.View().Index(); after != before {
			t.Errorf("the refusals have moved the index from %d to %d", before, after)
		}
	})
}
