package state_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// An older replica stores the fields of the egress list without knowing them.
func TestEgressListCountsFromItsVersionOn(t *testing.T) {
	for _, version := range []uint32{warden.EgressVersion - 1, warden.EgressVersion} {
		w, known := newWorldOf(t, version), version == warden.EgressVersion
		list := func(entries ...string) *api.Operation {
			return put(w.s.View().Zone("default"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{EgressListed: true, EgressAllowed: entries} })
		}
		w.ok(list("10.1.2.3", "10.1.2.4"))
		w.wantActions("update zone")
		w.ok(list("10.1.2.4", "10.1.2.5"))
		record := fmt.Sprint(w.wantActions("update zone"))
		if strings.Contains(record, "10.1.2.3") != known || strings.Contains(record, "10.1.2.5") != known || strings.Contains(record, "10.1.2.4") {
			t.Errorf("version %d: the audit record is %s", version, record)
		}
		bridged, waiting := storetest.Service("bridged", "default"), storetest.Service("waiting", "default")
		bridged.Spec.Task.Image = "redis"
		waiting.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE}
		w.ok(store.Put(waiting, 0))
		task := storetest.Task(w.s.View().Service(waiting.Id), 1)
		w.ok(store.Put(task, 0))
		w.ok(put(w.s.View().Node(w.worker.Id), func(n *api.Node) { n.Description = &api.NodeDescription{ApplyVersion: warden.EgressVersion - 1} }))
		for _, c := range []struct {
			op   *api.Operation
			want string
		}{
			{store.Put(storetest.Service("shared", "default"), 0), "forbids the host network"},
			{store.Put(bridged, 0), "Engine's bridge"},
			{store.Put(storetest.Placed(task, w.worker.Id), 1), "too old"},
			{list("not an address"), "not an IP address"},
		} {
			if r := w.apply(c.op); (r.Code != "") != known || known && !strings.Contains(r.String(), c.want) {
				t.Errorf("version %d: the result is %v, want %q only from version %d on", version, r, c.want, warden.EgressVersion)
			}
		}
	}
}

// Replicas must write the same audit record, and an older one does not know the switch.
func TestTheIPv6SwitchIsAuditedFromItsVersionOn(t *testing.T) {
	for version, want := range map[uint32]bool{warden.IPv6Version - 1: false, warden.IPv6Version: true} {
		w := newWorldOf(t, version)
		w.ok(put(w.s.View().Zone("default"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{Ipv6Allowed: true, ExecForbidden: true} }))
		if record := fmt.Sprint(w.wantActions("update zone")); strings.Contains(record, "ipv6_allowed") != want {
			t.Errorf("version %d: the audit record is %s, want ipv6_allowed: %t", version, record, want)
		}
	}
}
