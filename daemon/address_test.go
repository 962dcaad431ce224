package daemon

import (
	"testing"

	"warden"
	"warden/api"
)

// A worker reconnects when it is given the new address of its only manager, and refuses any other
// server.
func TestReconnect(t *testing.T) {
	first, worker, foreign := newPlace(t), newPlace(t), newPlace(t)
	call := func(p *place, address string) error {
		_, err := p.local.Reconnect(t.Context(), &api.ReconnectRequest{Address: address})
		return err
	}
	for _, p := range []*place{first, worker, foreign} {
		p.start()
	}
	if err := call(worker, first.cfg.Listen); code(err) != warden.CodeUninitialized {
		t.Errorf("Reconnect of a node without a cluster = %v, want [uninitialized]", err)
	}
	must[*api.InitReply](t)(first.local.Init(t.Context(), &api.InitRequest{}))
	must[*api.InitReply](t)(foreign.local.Init(t.Context(), &api.InitRequest{}))
	joined := worker.join(first, api.Role_ROLE_WORKER)
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	first.cfg.Listen = newPlace(t).cfg.Listen
	first.start()
	await(t, "the manager takes its new address over", func() bool {
		n, _ := first.node(first.info().NodeId)
		return n.GetAddress() == first.cfg.Listen && first.info().Address == first.cfg.Listen
	})
	if err := call(worker, foreign.cfg.Listen); code(err) != warden.CodeWrongCluster {
		t.Errorf("Reconnect to a manager of another cluster = %v, want [wrong-cluster]", err)
	}
	if err := call(first, first.cfg.Listen); code(err) != warden.CodeInvalid {
		t.Errorf("Reconnect of a manager to itself = %v, want [invalid]", err)
	}
	if err := call(worker, first.cfg.Listen); err != nil {
		t.Fatal(err)
	}
	await(t, "the worker is ready again", func() bool { return first.liveness(joined.NodeId) == api.Liveness_LIVENESS_READY })
}
