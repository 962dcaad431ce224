package state_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// withManagerPorts returns the report of a node that would serve Docker's API as a manager.
func withManagerPorts(id string) *api.Operation {
	d := &api.NodeDescription{ApplyVersion: warden.ApplyVersion, ManagerPorts: []uint32{2377, 2376}}
	return &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: id, Description: d}}}
}

func publishing(zone string, p *api.PortConfig) *api.Service {
	s := storetest.Attach(storetest.Service("squatter", zone))
	s.Spec.Ports = []*api.PortConfig{p}
	return s
}

// waysIntoPCI returns the three ways in which a manager gets into the zone pci.
func waysIntoPCI(w *world) map[string]ops {
	token := storetest.Token(api.Role_ROLE_MANAGER)
	token.Zone = "pci"
	w.ok(store.Put(token, 0), withManagerPorts(w.pci.Id), withManagerPorts(w.manager))
	joiner := storetest.Node("m2", token)
	joiner.Address, joiner.Availability = "192.0.2.9:2377", api.Availability_AVAILABILITY_DRAIN
	return map[string]ops{
		"join": storetest.Join(joiner),
		"promotion": {put(w.s.View().Node(w.pci.Id), func(n *api.Node) {
			n.DesiredRole, n.Address, n.Availability = api.Role_ROLE_MANAGER, "192.0.2.8:2377", api.Availability_AVAILABILITY_DRAIN
		})},
		"move": {put(w.s.View().Node(w.manager), func(n *api.Node) { n.NextZone, n.Availability = "pci", api.Availability_AVAILABILITY_DRAIN })},
	}
}

func TestManagerEntersAZoneThatPublishesItsPort(t *testing.T) {
	host, udp := storetest.Port(80, 2377), storetest.Port(80, 2377)
	host.Mode, udp.Protocol = api.PublishMode_PUBLISH_HOST, api.Protocol_PROTOCOL_UDP
	for _, c := range []struct {
		version uint32
		port    *api.PortConfig
		refused string
	}{
		{warden.ManagerPortsVersion, storetest.Port(80, 2377), "join promotion move"},
		{warden.ManagerPortsVersion, host, "join promotion move"},
		// a joiner has reported nothing
		{warden.ManagerPortsVersion, storetest.Port(80, 2376), "promotion move"},
		{warden.ManagerPortsVersion, udp, ""},
		{warden.ManagerPortsVersion - 1, storetest.Port(80, 2377), ""},
	} {
		for _, way := range []string{"join", "promotion", "move"} {
			w := newWorldOf(t, c.version)
			w.ok(store.Put(publishing("pci", c.port), 0))
			r := w.apply(waysIntoPCI(w)[way]...)
			if want := strings.Contains(c.refused, way); want != (r.Code != "") || want && !strings.Contains(r.Text, "service squatter publishes it") {
				t.Errorf("%s at version %d with %v = [%s] %s, want it refused: %t", way, c.version, c.port, r.Code, r.Text, want)
			}
		}
	}
}

func TestServicePublishesAPortOfAManager(t *testing.T) {
	for version, want := range map[uint32]warden.Code{warden.ManagerPortsVersion - 1: "", warden.ManagerPortsVersion: warden.CodeInUse} {
		w := newWorldOf(t, version)
		w.ok(withManagerPorts(w.manager), withManagerPorts(w.pci.Id))
		if r := w.apply(store.Put(publishing("default", storetest.Port(80, 2376)), 0)); r.Code != string(want) {
			t.Errorf("publishing Docker's port at version %d = [%s] %s, want [%s]", version, r.Code, r.Text, want)
		}
	}

	w := newWorld(t)
	w.ok(waysIntoPCI(w)["move"]...)
	if r := w.apply(store.Put(publishing("pci", storetest.Port(80, 2377)), 0)); r.Code != string(warden.CodeInUse) {
		t.Errorf("publishing the port of a manager on its way into the zone = [%s] %s, want a refusal", r.Code, r.Text)
	}

	// A manager that gets the port later does not freeze the service.
	w = newWorld(t)
	s := publishing("default", storetest.Port(80, 2376))
	w.ok(store.Put(s, 0), withManagerPorts(w.manager))
	w.ok(put(w.s.View().Service(s.Id), func(s *api.Service) { s.Spec.Replicas = 0 }))
}

func TestManagerMeetsADeployersSubnet(t *testing.T) {
	for _, c := range []struct {
		role, subnet string
		refused      bool
	}{{"deployer", "172.20.0.0/24", true}, {"deployer", "10.200.0.0/24", false}, {"admin", "172.20.0.0/24", false}} {
		for _, way := range []string{"join", "promotion", "move"} {
			w := newWorld(t)
			grant := grantOf("admin")
			if c.role != "admin" {
				grant = grantOf(c.role, "pci")
			}
			n := storetest.Network("lan", "pci")
			// the store ignores the proposed value
			n.Subnet, n.DeployerSubnet = c.subnet, c.role == "admin"
			if r := (estate{world: w}).login("alice", grant).commit(store.Put(n, 0)); r.Code != "" {
				t.Fatal(r)
			}
			r := w.apply(waysIntoPCI(w)[way]...)
			if c.refused != (r.Code != "") || c.refused && !strings.Contains(r.Text, "subnet of network lan") {
				t.Errorf("%s beside the subnet %s of a %s = [%s] %s, want it refused: %t", way, c.subnet, c.role, r.Code, r.Text, c.refused)
			}
		}
	}

	w := newWorld(t)
	w.ok(put(w.s.View().Node(w.manager), func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN }))
	alice := estate{world: w}.login("alice", grantOf("deployer", "default", "pci"))
	n := storetest.Network("lan", "pci")
	n.Subnet = "172.20.0.0/24"
	if r := alice.commit(store.Put(n, 0)); r.Code != "" {
		t.Fatal(r)
	}
	r := alice.commit(put(w.s.View().Network(n.Id), func(n *api.Network) { n.Zones = []string{"pci", "default"} }))
	if !strings.Contains(r.Text, "which has a manager") {
		t.Errorf("opening the network to a manager's zone = [%s] %s, want a refusal", r.Code, r.Text)
	}
	w.ok(storetest.Report(w.running, api.TaskState_TASK_FAILED))
	r = w.apply(put(w.s.View().Node(w.worker.Id), func(n *api.Node) {
		n.DesiredRole, n.Address, n.Availability = api.Role_ROLE_MANAGER, "172.20.0.2:2377", api.Availability_AVAILABILITY_DRAIN
	}))
	if !strings.Contains(r.Text, "172.20.0.2 lies in") {
		t.Errorf("promoting a node with an address in the subnet = [%s] %s, want a refusal", r.Code, r.Text)
	}
}
