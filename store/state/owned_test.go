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

func TestAPortIsChosenFromItsRange(t *testing.T) {
	w := newWorld(t)
	ranged := func(name string, mode api.PublishMode, ranges ...[2]uint32) *api.Service {
		s := withPorts(name, "default", 0)
		s.Spec.Ports = nil
		for i, r := range ranges {
			s.Spec.Ports = append(s.Spec.Ports,
				&api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Mode: mode, Target: uint32(80 + i), ChooseFrom: r[0], ChooseTo: r[1]})
		}
		return s
	}
	want := func(name string, ports ...uint32) {
		t.Helper()
		var got []uint32
		for _, p := range w.s.View().ServiceByName(name).Ports {
			got = append(got, p.Published+p.ChooseTo)
		}
		if !slices.Equal(got, ports) {
			t.Errorf("the ports of %s = %v, want %v", name, got, ports)
		}
	}
	change := func(name string, f func(*api.Service)) { w.ok(put(w.s.View().ServiceByName(name), f)) }
	const ingress, host = api.PublishMode_PUBLISH_INGRESS, api.PublishMode_PUBLISH_HOST
	w.ok(w.own("pci", 8001, 8001), store.Put(withPorts("fixed", "default", 8000), 0))
	w.ok(store.Put(ranged("a", ingress, [2]uint32{8000, 8003}, [2]uint32{8000, 8002}), 0))
	want("a", 8003, 8002)
	wantOutcome(t, "a full range", w.apply(store.Put(ranged("b", ingress, [2]uint32{8000, 8003}), 0)), warden.CodeInUse, "8000-8003 is free")
	wantOutcome(t, "a reversed range", w.apply(store.Put(ranged("b", ingress, [2]uint32{9, 8}), 0)), warden.CodeInvalid, "not a range")

	change("fixed", func(s *api.Service) { s.Spec.Ports = nil })
	change("a", func(s *api.Service) { s.Spec.Replicas++ })
	want("a", 8003, 8002)
	change("a", func(s *api.Service) {
		s.Spec.Ports = ranged("a", ingress, [2]uint32{8002, 8002}, [2]uint32{9000, 9001}).Spec.Ports
	})
	want("a", 8002, 9000)

	w.ok(store.Put(ranged("c", host, [2]uint32{7000, 7009}), 0))
	w.ok(store.Put(ranged("d", host, [2]uint32{7000, 7009}), 0))
	want("d", 7001)

	udp := ranged("udp", ingress, [2]uint32{warden.PassPort, warden.PassPort + 1})
	udp.Spec.Ports[0].Protocol = api.Protocol_PROTOCOL_UDP
	w.ok(store.Put(udp, 0))
	want("udp", warden.PassPort+1)
	crowd := ranged("crowd", ingress, slices.Repeat([][2]uint32{{10_000, 20_000}}, 200)...)
	wantOutcome(t, "many equal ranges", w.apply(store.Put(crowd, 0)), warden.CodeTooLarge, "after 16384 tries")
}
