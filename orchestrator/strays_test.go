package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

// markStrays gives the node a mark, as a restore does.
func (b *bed) markStrays(nodeID string, mark api.Strays) {
	n := api.Clone(b.s.View().Node(nodeID))
	n.Strays = mark
	restore := storetest.Command(store.Put(n, n.Meta.Version))
	restore.Actor = store.System("restore", "")
	b.tryCommand(restore)
}

// The restored manager may renew the leases of its own tasks without end.
func TestRenewalsOfANodeDoNotReachItsFormerHost(t *testing.T) {
	b, nodes := exclusiveBed(t, "a")
	b.markStrays(nodes[0], api.Strays_STRAYS_ON_FORMER_HOST)
	b.renewed[""] = b.now // The term begins.
	db := b.service("db", 1, leased, onSharedFolder)
	b.settle()
	b.wantWaiting(db, "Once the host that was a before the restore is off")
	b.pass(testLease + warden.TaskLeaseMargin)
	b.wantHosts(db, "a")
}

func TestNoReasonOffersToConfirmAConnectedNode(t *testing.T) {
	b, nodes := exclusiveBed(t, "a", "b")
	b.markStrays(nodes[0], api.Strays_STRAYS_ON_NODE)
	b.markStrays(nodes[1], api.Strays_STRAYS_ON_NODE)
	db := b.service("db", 1, exclusive, onSharedFolder)
	b.settle()
	b.wantWaiting(db, "when the nodes have reported their tasks")
	b.cut(nodes[1])
	b.wantWaiting(db, "confirm-off b`")
}

func TestForecastSaysThatASuccessorWaits(t *testing.T) {
	b, _, _ := oneWriter(t, exclusive, onSharedFolder)
	effects, _ := orchestrator.Forecast(b.s.View(), nil, nil, b.now)
	if len(effects) != 1 || !strings.Contains(effects[0].Reason, "the new task waits") {
		t.Errorf("Forecast() = %v, want a replacement that waits", effects)
	}
}
