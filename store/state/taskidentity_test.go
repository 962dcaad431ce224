package state_test

import (
	"bytes"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func serviceWithNames(name string, dnsNames ...string) *api.Service {
	s := storetest.Service(name, "default")
	s.Spec.Task.Identity = &api.TaskIdentity{DnsNames: dnsNames}
	return s
}

func (w *world) allowNames(patterns ...string) *api.Operation {
	return put(w.s.View().Zone("default"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{IdentityDns: patterns} })
}

func (w *world) wantCode(t *testing.T, what string, want warden.Code, op *api.Operation) {
	t.Helper()
	if r := w.apply(op); warden.Code(r.Code) != want {
		t.Errorf("%s = %q [%s], want [%s]", what, r.Text, r.Code, want)
	}
}

func TestIdentitiesKeepToTheirNames(t *testing.T) {
	w := newWorld(t)
	s := serviceWithNames("shop", "shop.example.org")
	change := func(f func(*api.ServiceSpec)) *api.Operation {
		return put(w.s.View().Service(s.Id), func(s *api.Service) { f(s.Spec) })
	}
	w.wantCode(t, "allowing all names", warden.CodeInvalid, w.allowNames("*"))
	w.wantCode(t, "a service named like the loopback address", warden.CodeInvalid, store.Put(serviceWithNames("LocalHost"), 0))
	w.wantCode(t, "a name that the zone lacks", warden.CodeWrongZone, store.Put(s, 0))
	w.ok(w.allowNames("*.example.org"), store.Put(s, 0))
	w.wantCode(t, "renaming the service", warden.CodeInvalid, change(func(s *api.ServiceSpec) { s.Name = "bank" }))
	w.wantCode(t, "taking the name to another zone", warden.CodeWrongZone, change(func(s *api.ServiceSpec) { s.Task.Zone = "pci" }))
	forged := storetest.Task(s, 1)
	forged.ServiceName = w.web.Spec.Name
	w.wantCode(t, "a task with another service's name", warden.CodeNotFound, store.Put(forged, 0))

	w.ok(w.allowNames())
	w.wantCode(t, "placing a task with a withdrawn name", warden.CodeWrongZone, store.Put(storetest.Placed(storetest.Task(s, 1), w.worker.Id), 0))
	w.ok(change(func(s *api.ServiceSpec) { s.Replicas = 0 }))
	w.ok(change(func(s *api.ServiceSpec) {
		s.Task.Identity.DnsNames, s.Update = nil, &api.UpdatePolicy{FailureAction: api.FailureAction_FAILURE_ACTION_ROLLBACK}
	}))
	w.wantCode(t, "rolling back to a withdrawn name", warden.CodeWrongZone,
		&api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: s.Id, Expect: w.s.View().Service(s.Id).Meta.Version}}})
}

func TestIdentitiesStayOffUnfitNodes(t *testing.T) {
	w := newWorld(t)
	s, old, bind := serviceWithNames("shop"), storetest.Node("old", w.workers), storetest.Node("bind", w.workers)
	old.Description.ApplyVersion, bind.Description.SecretMounts = warden.IdentityVersion-1, "bind"
	w.ok(store.Put(s, 0), store.Put(storetest.Placed(storetest.Task(s, 1), w.worker.Id), 0))
	for _, n := range []*api.Node{old, bind} {
		w.ok(storetest.Join(n)...)
		w.wantCode(t, "placing a task on "+n.Hostname, warden.CodeNoFit, store.Put(storetest.Placed(storetest.Task(s, 2), n.Id), 0))
	}
}

// Older managers store an identity without knowing the field, so a newer manager among them must do
// the same. After the upgrade, an invalid identity gets no node.
func TestOlderRulesIgnoreIdentities(t *testing.T) {
	w := newWorldOf(t, warden.IdentityVersion-1)
	s := serviceWithNames("bank.example", "www.bank.example")
	w.ok(store.Put(s, 0), store.Put(storetest.Placed(storetest.Task(s, 1), w.worker.Id), 0))
	// The zone forbids the service's image, so a change that counts as needing new tasks fails.
	w.ok(put(w.s.View().Zone("default"), func(z *api.Zone) {
		z.TaskPolicy = &api.TaskPolicy{IdentityDns: []string{"*"}, Images: []string{"docker.io/library/other"}}
	}), put(w.s.View().Service(s.Id), func(s *api.Service) { s.Spec.Task.Identity.Signal = "SIGHUP" }))
	if records := bytes.Join(w.s.Audited(), nil); len(records) == 0 || bytes.Contains(records, []byte("identity")) {
		t.Errorf("the audit records = %s, want some without the identity", records)
	}
	w.ok(w.allowNames("*.bank.example"), put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = warden.IdentityVersion }))
	w.wantCode(t, "placing a task after the upgrade", warden.CodeInvalid, store.Put(storetest.Placed(storetest.Task(s, 2), w.worker.Id), 0))
}

// The store must check the change, because a service can get an identity after a manager has
// prepared the change.
func TestTrustDomainStaysWhileInUse(t *testing.T) {
	w := newWorld(t)
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) {
		c.WorkloadCa = &api.WorkloadCA{Cert: []byte("certificate"), SealedKey: []byte("key")}
	}))
	change := func() *api.Operation {
		return put(w.s.View().Cluster(), func(c *api.Cluster) { c.TrustDomain, c.WorkloadCa = "example.org", nil })
	}
	prepared, s := change(), serviceWithNames("shop")
	w.ok(store.Put(s, 0))
	w.wantCode(t, "a new domain while a service has an identity", warden.CodeInUse, prepared)
	task := storetest.Placed(storetest.Task(s, 1), w.worker.Id)
	w.ok(store.Put(task, 0))
	w.ok(put(w.s.View().Service(s.Id), func(s *api.Service) { s.Spec.Task.Identity = nil }))
	w.wantCode(t, "a new domain while an old task has an identity", warden.CodeInUse, change())
	w.ok(storetest.Report(task, api.TaskState_TASK_FAILED))
	w.ok(change())
}
