package control_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestWithheldPortIsNamed(t *testing.T) {
	a, b, c := linked("a", 1), linked("b", 2), linked("c", 3)
	for _, n := range []*api.Node{a, b} {
		n.Description.Network.Withheld = []*api.WithheldPort{
			{Port: &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: 22}, Holder: api.PortHolder_PORT_HOLDER_ABSENT_PROGRAM},
			{Port: &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: 99}, Holder: api.PortHolder_PORT_HOLDER_WARDEN}}
	}
	git := serving(storetest.Service("git", "default"), api.NetworkMode_NETWORK_MODE_OWN, nil, c)
	git[0].(*api.Service).Ports = []*api.PortConfig{storetest.Port(22, 22)}
	w := newWorld(t, append(git, a, b, c)...)
	w.cluster.check = func(string, *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
		return &api.CheckNetworkReply{}, nil
	}

	notes := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
	if !strings.Contains(notes, "service git does not answer on a, b: this host keeps port 22/tcp") ||
		!strings.Contains(notes, "`warden release-port 22/tcp`") || strings.Contains(notes, "99/tcp") {
		t.Errorf("the notes of status = %q, want port 22 with its nodes and the command, and not the unpublished port 99", notes)
	}
	found := do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{Services: []string{"git"}}).Findings
	if len(found) != 2 || found[0].GetFinding().GetClass() != "port" {
		t.Errorf("DiagnoseNetwork(git) = %v, want the port on both nodes", found)
	}
}

func TestPortThatAnswersNowhereIsUnwell(t *testing.T) {
	for _, c := range []struct {
		name     string
		mode     api.PublishMode
		other    uint32 // the port that the node without the task withholds
		replicas uint64
		unwell   bool
	}{
		{"all nodes withhold it", api.PublishMode_PUBLISH_INGRESS, 22, 1, true},
		{"one node answers", api.PublishMode_PUBLISH_INGRESS, 23, 1, false},
		{"the service is scaled to 0", api.PublishMode_PUBLISH_INGRESS, 22, 0, false},
		{"the node of the task withholds it in host mode", api.PublishMode_PUBLISH_HOST, 23, 1, true},
	} {
		a, b := linked("a", 1), linked("b", 2)
		for n, port := range map[*api.Node]uint32{a: 22, b: c.other} {
			n.Description.Network.Withheld = []*api.WithheldPort{
				{Port: &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: port}, Holder: api.PortHolder_PORT_HOLDER_PROGRAM}}
		}
		s := storetest.Service("git", "default")
		records := serving(s, api.NetworkMode_NETWORK_MODE_OWN, nil, a)
		s.Ports, s.Spec.Replicas = []*api.PortConfig{storetest.Port(22, 22)}, c.replicas
		s.Ports[0].Mode = c.mode
		w := newWorld(t, append(records, a, b)...)
		got := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Unwell, "\n")
		if strings.Contains(got, "service git gets port 22/tcp on no node") != c.unwell {
			t.Errorf("%s: Unwell = %q, want a line about the port: %t", c.name, got, c.unwell)
		}
	}
}

func TestHostNetworkIsNamed(t *testing.T) {
	a := linked("a", 1)
	records := []store.Record{a}
	records = append(records, serving(storetest.Service("db", "default"), api.NetworkMode_NETWORK_MODE_OWN, nil, a)...)
	records = append(records, serving(storetest.Service("cron", "default"), api.NetworkMode_NETWORK_MODE_HOST, nil, a)...)
	records = append(records, serving(storetest.Service("alone", "pci"), api.NetworkMode_NETWORK_MODE_HOST, nil)...)
	w := newWorld(t, records...)
	storetest.Propose(t, w.store, describe(w.self, "me"))
	w.cluster.check = func(string, *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
		return &api.CheckNetworkReply{}, nil
	}
	for _, services := range [][]string{nil, {"db"}, {"cron", "db"}} {
		notes := fmt.Sprint(do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{Services: services}).Notes)
		if !strings.Contains(notes, "service cron uses the host network, and so reaches every task") || strings.Contains(notes, "alone") {
			t.Errorf("the notes of DiagnoseNetwork(%q) = %s, want one about cron", services, notes)
		}
	}
}

func TestSubnetThatMeetsANode(t *testing.T) {
	late := worker("late")
	late.Ip = "172.20.0.7"
	w := newWorld(t, late, &api.Network{Id: warden.NewID(), Name: "lan", Zones: []string{"pci"}, Subnet: "172.20.0.0/24"})
	notes := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
	if !strings.Contains(notes, "network lan contains 172.20.0.7, the address of node late") {
		t.Errorf("the notes of status = %q, want one about the subnet", notes)
	}
	moved := do[*api.ChangeReply](t, w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: w.self, Zone: "pci"})
	if got := strings.Join(moved.Warnings, "\n"); !strings.Contains(got, "may not reach hosts in 172.20.0.0/24") {
		t.Errorf("the warnings of a manager's move = %q, want one about the subnet", got)
	}
}
