package state_test

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

func (w *world) own(zone string, first, last uint32, prefixes ...string) *api.Operation {
	owned := &api.Owned{NamePrefixes: prefixes, PortRanges: []*api.OwnedPorts{{First: first, Last: last}}}
	return w.changeZone(zone, &api.UpdateZoneRequest{OwnedAdd: owned})
}

func withPorts(name, zone string, published ...uint32) *api.Service {
	s := storetest.Attach(storetest.Service(name, zone))
	for i, port := range published {
		s.Spec.Ports = append(s.Spec.Ports, storetest.Port(uint32(80+i), port))
	}
	return s
}

func TestAZoneOwnsNamesAndPorts(t *testing.T) {
	base := newEstate(t)
	base.ok(store.Put(withPorts("pay-old", "default", 8001), 0))
	base.ok(base.own("pci", 8000, 8099, "pay"))
	bob := base.login("bob", grantOf("deployer", "default"))
	aliased := storetest.Attach(storetest.Service("new", "default"), base.s.View().NetworkByName("shared"))
	aliased.Spec.Task.Network.Networks[0].Aliases = []string{"PAY"}
	stacked := storetest.Network("new", "default")
	stacked.Labels = map[string]string{"com.docker.stack.namespace": "pay"}
	container := withPorts("new", "default", 8098)
	container.Spec.Replicas, container.Spec.Run = 1, &api.Run{Stopped: true}
	for what, r := range map[string]state.Record{
		"the name Pay-web": storetest.Service("Pay-web", "default"), "the name pay.key": storetest.Secret("pay.key", "default"),
		"the name pay": storetest.Network("pay", "default"), "the name PAY": aliased, "the name pay_*": stacked,
		"port 8099/tcp": withPorts("new", "default", 8099), "port 8098/tcp": container,
	} {
		wantOutcome(t, "taking "+what, bob.commit(store.Put(r, 0)), warden.CodeWrongZone, what+" belongs to another zone")
		wantOutcome(t, "taking "+what+" as an admin", base.apply(store.Put(r, 0)), warden.CodeWrongZone, what+" belongs to zone pci")
	}
	wantOutcome(t, "updating what was there before", bob.commit(put(base.service("pay-old"), func(s *api.Service) { s.Spec.Replicas++ })), "", "")
	base.ok(store.Put(withPorts("pay-web", "pci", 8000), 0), store.Put(storetest.Network("pay", "default", "pci"), 0))
	leave := put(base.service("pay-web"), func(s *api.Service) { s.Spec.Task.Zone = "default" })
	wantOutcome(t, "moving the name out of its zone", base.apply(leave), warden.CodeWrongZone, "belongs to zone pci")

	for _, op := range []*api.Operation{base.own("default", 8099, 9000), base.own("default", 1, 1, "p"), base.own("default", 1, 1, "payroll")} {
		wantOutcome(t, "an overlap", base.apply(op), warden.CodeInUse, "overlaps with what zone pci owns")
	}
}

func TestChosenPortsKeepToTheRanges(t *testing.T) {
	w := newWorld(t)
	w.ok(w.own("pci", warden.ChosenPortMin, warden.ChosenPortMin+9), w.own("default", 1022, 1025))
	want := func(ports ...uint32) {
		t.Helper()
		var got []uint32
		for _, p := range w.s.View().ServiceByName("new").Ports {
			got = append(got, p.Published)
		}
		if !slices.Equal(got, ports) {
			t.Errorf("the chosen ports = %v, want %v", got, ports)
		}
	}
	w.ok(store.Put(withPorts("new", "default", 0, 0, 0), 0))
	want(1024, 1025, warden.ChosenPortMin+10)
	w.ok(put(w.s.View().ServiceByName("new"), func(s *api.Service) { s.Spec.Task.Zone = "pci" }))
	want(warden.ChosenPortMin, warden.ChosenPortMin+1, warden.ChosenPortMin+10)
}
