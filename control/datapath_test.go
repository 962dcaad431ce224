package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func publishingUDP(port uint32) *api.CreateServiceRequest {
	return connected(nil, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_UDP, Target: 1, Published: port, Mode: api.PublishMode_PUBLISH_INGRESS})
}

// The data path moves only to a free port in range, and only if every node supports that. A move
// raises the tunnel epoch once, reserves the new ports, and frees the old one for services.
func TestDataPathPort(t *testing.T) {
	w := newWorld(t, linked("w1", 2))
	move := func(port uint32) error {
		_, err := call(t.Context(), w.Server, "UpdateCluster", &api.UpdateClusterRequest{DataPathPort: port})
		return err
	}
	holds := func(port uint32, epoch uint64) {
		t.Helper()
		if c := w.store.View().Cluster(); c.DataPathPort != port || c.TunnelEpoch != epoch {
			t.Errorf("the cluster has port %d and epoch %d, want %d and %d", c.DataPathPort, c.TunnelEpoch, port, epoch)
		}
	}
	describeAs := func(version uint32) {
		op := describe(w.store.View().Nodes()[slices.IndexFunc(w.store.View().Nodes(), func(n *api.Node) bool { return n.Id != w.self })].Id, "w1")
		op.GetDescribeNode().Description.ApplyVersion = version
		storetest.Propose(t, w.store, op)
	}
	describeAs(warden.OldestVersion - 1)
	wantError(t, "moving with an old worker", move(4000), warden.CodeUnsupported, "may ignore the data path port: w1")
	describeAs(warden.OldestVersion)
	for port, want := range map[uint32]string{1023: "out of range", 65535: "out of range", 1<<32 - 1: "out of range", warden.PassPort: "7790 inside", warden.PassPort - 1: "7790 inside"} {
		wantError(t, "moving to a bad port", move(port), warden.CodeInvalid, want)
	}
	do[*api.ChangeReply](t, w.Server, "CreateService", publishingUDP(5001))
	wantError(t, "moving beside a published port", move(5000), warden.CodeInUse, "service new publishes port 5001/udp")
	do[*api.ChangeReply](t, w.Server, "RemoveService", &api.ReferenceRequest{Reference: "new"})
	if err := move(warden.TunnelPort); err != nil {
		t.Error(err)
	}
	holds(0, 0)
	for range 2 { // the second call changes nothing
		if err := move(65534); err != nil {
			t.Fatal(err)
		}
		holds(65534, 1)
	}

	status := do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{})
	if want := "UDP ports 65534 and 65535; keep the old ports open for w1"; status.DataPathPort != 65534 || !strings.Contains(strings.Join(status.Notes, "\n"), want) {
		t.Errorf("Status() has port %d and the notes %q, want 65534 and %q", status.DataPathPort, status.Notes, want)
	}
	_, err := call(t.Context(), w.Server, "CreateService", publishingUDP(65535))
	wantError(t, "publishing a port of the data path", err, warden.CodeInUse, "the nodes use it")
	do[*api.ChangeReply](t, w.Server, "CreateService", publishingUDP(warden.TunnelPort))

	c := api.Clone(w.store.View().Cluster())
	c.DataPathPort = 4000
	_, err = w.store.Propose(t.Context(), storetest.Command(store.Put(c, c.Meta.Version)))
	wantError(t, "storing another port with the same epoch", err, warden.CodeInvalid, "needs a new tunnel epoch")
}

// Older managers stored the field without a check, so its value must not outlast the upgrade.
func TestTheUpgradeDropsAnUncheckedDataPathPort(t *testing.T) {
	w := newWorldOf(t, warden.DataPathVersion-1)
	for _, change := range []func(*api.Cluster){
		func(c *api.Cluster) { c.DataPathPort = 1 },
		func(c *api.Cluster) { c.ApplyVersion = warden.DataPathVersion },
	} {
		c := api.Clone(w.store.View().Cluster())
		change(c)
		storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	}
	if got := w.store.View().Cluster().DataPathPort; got != 0 {
		t.Errorf("the port after the upgrade = %d, want 0", got)
	}
}

// The peers of a node with a foreign policy rule get no answers, and would blame firewalls.
func TestDiagnosePolicyRule(t *testing.T) {
	a, b := linked("a", 2), linked("b", 3)
	w := newWorld(t, a, b)
	storetest.Propose(t, w.store, describe(w.self, "me"))
	w.cluster.check = func(nodeID string, _ *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
		f := &api.NetworkFinding{Class: api.FindingDropped, Text: "dropped", PeerId: b.Id}
		if nodeID == b.Id {
			f = &api.NetworkFinding{Class: api.FindingDiverted, Text: "a policy rule"}
		}
		return &api.CheckNetworkReply{Findings: []*api.NetworkFinding{f}}, nil
	}
	found := do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{}).Findings
	if len(found) != 1 || found[0].Hostname != "b" || found[0].Finding.Class != api.FindingDiverted {
		t.Errorf("DiagnoseNetwork() = %v, want only the rule of node b", found)
	}
}

// The overlapping routes of a few nodes are enough to fill the reply.
func TestOneClassOfFindingsHidesNoOther(t *testing.T) {
	a, b := linked("a", 2), linked("b", 3)
	w := newWorld(t, a, b, linked("c", 4))
	storetest.Propose(t, w.store, describe(w.self, "me"))
	w.cluster.check = func(nodeID string, _ *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
		var found []*api.NetworkFinding
		for i := range 90 {
			found = append(found, &api.NetworkFinding{Class: api.FindingPool, Text: fmt.Sprint("route ", i)})
		}
		if nodeID == a.Id {
			found = append(found, &api.NetworkFinding{Class: api.FindingSilent, Text: "silent", PeerId: b.Id})
		}
		return &api.CheckNetworkReply{Findings: found}, nil
	}
	counts := map[string]int{}
	for _, f := range do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{}).Findings {
		counts[f.Finding.Class]++
	}
	if counts[api.FindingSilent] != 1 || counts[api.FindingPool] != 199 {
		t.Errorf("DiagnoseNetwork() has the classes %v, want the silent peer and 199 overlaps", counts)
	}
}
