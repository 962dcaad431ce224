package status

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestStatusNamesSilentServers(t *testing.T) {
	records := []store.Record{storetest.Cluster(warden.NewID()), storetest.Zone("default"), storetest.Zone("pci")}
	add := func(host, zone, name, server string, state api.TaskState) {
		node, service := storetest.Node(host, storetest.Token(api.Role_ROLE_WORKER)), storetest.Service(name, zone)
		node.Zone = zone
		records = append(records, node, service)
		for slot := range uint64(2) {
			task := storetest.Placed(storetest.Task(service, slot+1), node.Id)
			task.Status = &api.TaskStatus{State: state, SilentServers: []string{server}}
			records = append(records, task)
		}
	}
	add("w1", "default", "web", "nas", api.TaskState_TASK_RUNNING)
	add("w2", "pci", "cards", "nas", api.TaskState_TASK_RUNNING)
	add("w3", "pci", "ledger", "vault", api.TaskState_TASK_RUNNING)
	add("w4", "default", "ended", "nas", api.TaskState_TASK_ORPHANED)
	add("down", "default", "stale", "nas", api.TaskState_TASK_RUNNING)
	whole := viewWith(t, records...)
	viewer := &api.Operator{Grants: []*api.Grant{{Role: "viewer", Zones: []string{"default"}}}}
	for v, want := range map[*store.View][]string{
		whole: {"nas does not answer node w1, w2, so tasks of service cards, web cannot",
			"vault does not answer node w3, so tasks of service ledger cannot"},
		whole.Narrow(viewer): {"nas does not answer node w1, so tasks of service web cannot"},
	} {
		var states []*api.NodeState
		for _, n := range v.Nodes() {
			state := &api.NodeState{Liveness: api.Liveness_LIVENESS_READY}
			if n.Hostname == "down" {
				state = nil
			}
			states = append(states, state)
		}
		got := silentServers(v, v.Nodes(), states).Lines()
		if len(got) != len(want) {
			t.Fatalf("silentServers() = %q, want %q", got, want)
		}
		for i := range want {
			if !strings.Contains(got[i], want[i]) {
				t.Errorf("silentServers() has %q, want %q in it", got[i], want[i])
			}
		}
	}
}
