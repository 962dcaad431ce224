package dockerapi

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/system"

	"warden/api"
)

// The story in test/e2e covers the states of a real daemon.

// knownManager is a cluster whose list of managers has one entry.
type knownManager struct {
	*cluster
	id string
}

func (c knownManager) Managers() *api.ManagerList {
	return &api.ManagerList{Managers: []*api.ManagerInfo{{NodeId: c.id, Address: "192.0.2.1:2377"}}}
}

func TestInfoOfOperators(t *testing.T) {
	w := newWorld(t, workerIn("default", "web"), workerIn("pci", "vault"), workerIn("pci", "safe"), operatorRecord("ada", "admin"), operatorRecord("carol", "viewer:pci"))
	w.config.Cluster = knownManager{w.cluster, w.self}
	w.restart()
	for name, nodes := range map[string]int{"ada": 4, "carol": 3} {
		c := w.operator(name)
		s := ask[system.Info](c, "GET /info", nil).Swarm
		if s.NodeID != w.self || !s.ControlAvailable || s.LocalNodeState != "active" || s.Nodes != nodes || s.Managers != 1 || s.Cluster.ID != w.config.ClusterID || s.Error != "" || s.Cluster.Spec.CAConfig.NodeCertExpiry == 0 {
			t.Errorf("info of %s = %+v, want an active manager and %d nodes", name, s, nodes)
		}
		if got := c.open("HEAD /_ping", nil).Header.Get("Swarm"); got != "active/manager" {
			t.Errorf("the header Swarm of %s = %q", name, got)
		}
	}
}

func TestInfoOfATask(t *testing.T) {
	web := workerIn("default", "web")
	web.Description.KernelVersion = "6.1-private"
	w := newWorld(t, web)
	c := w.as(&Caller{ID: "task", Source: OperatorCaller("", w.conn).Source, Self: func() *api.InfoReply {
		return &api.InfoReply{NodeId: web.Id, ClusterId: "c1", Role: api.Role_ROLE_WORKER, Hostname: "web", Description: web.Description,
			StateDir: "/private", Tasks: []string{"private"}, Message: "private", Managers: []*api.ManagerInfo{{Address: "private"}}}
	}})
	info := ask[system.Info](c, "GET /v1.24/info", nil)
	if s := info.Swarm; s.NodeID != web.Id || s.NodeAddr != web.Ip || !s.ControlAvailable || s.Cluster.ID != "c1" || info.Name != "web" || info.NCPU != 4 || info.Containers != 0 {
		t.Errorf("info = %+v", info)
	}
	for _, line := range []string{"GET /info", "GET /version"} {
		if _, body := c.call(line, nil); strings.Contains(string(body), "private") {
			t.Errorf("%s shows more of the node than a task may know: %s", line, body)
		}
	}
	for _, c := range []*client{c, w.reader("a task without Self")} {
		if v := ask[system.VersionResponse](c, "GET /version", nil); v.APIVersion != "1.51" || v.MinAPIVersion != "1.24" || v.Version != "test" || v.Arch == "" {
			t.Errorf("version = %+v", v)
		}
		if status, body := c.call("GET /_ping", nil); status != 200 || string(body) != "OK" {
			t.Errorf("ping = %d %q", status, body)
		}
		ask[system.Info](c, "GET /info", nil)
	}
}

// The message must say that it shows the key's ID, so that no reader mistakes the ID for the key.
func TestInfoOfALockedManagerNamesTheKeyByItsID(t *testing.T) {
	info, _ := new(request).swarmInfo(t.Context(), host{InfoReply: &api.InfoReply{State: "locked", UnlockKeyId: "key1"}})
	if want := "the unlock key whose ID is key1"; !strings.Contains(info.Error, want) {
		t.Errorf("swarmInfo(a locked manager) has the error %q, want %q in it", info.Error, want)
	}
}

func TestInfoOfALockedWorkerAsksForNoKey(t *testing.T) {
	worker := &api.InfoReply{State: "locked", Role: api.Role_ROLE_WORKER, Message: "its TPM fails"}
	info, _ := new(request).swarmInfo(t.Context(), host{InfoReply: worker})
	if info.LocalNodeState != "error" || info.Error != worker.Message {
		t.Errorf("swarmInfo(a locked worker) = %s, %q, want error, %q", info.LocalNodeState, info.Error, worker.Message)
	}
}
