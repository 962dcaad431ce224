package adversary

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/network"
	"warden/test/bed"
	"warden/test/testcluster"
)

// gets repeats an attempt until it works. A dropped packet has no answer, so in a guarded zone the
// attacker gives up after a few seconds. A call gets at least two attempts, because WireGuard
// repeats a lost handshake only after 5 s.
func (s *siege) gets(t *testing.T, attempt func() bool) bool {
	limit := patience
	if s.guarded {
		limit = 2 * time.Second
	}
	for start, n := time.Now(), 0; n < 2 || time.Since(start) < limit; n++ {
		if attempt() {
			return true
		}
		warden.Sleep(t.Context(), 200*time.Millisecond)
	}
	return false
}

// reaches reports whether a call to the address gets an answer from the named server.
func (s *siege) reaches(t *testing.T, call func(network, address string) (bed.Answer, error), address, name string) bool {
	return s.gets(t, func() bool {
		answer, err := call("tcp", address)
		return err == nil && answer.Server == name
	})
}

func (s *siege) peer(h *bed.Host) *api.NetworkPeer {
	n := s.victims[h].node
	p := &api.NetworkPeer{NodeId: n.Id, Number: n.Network.Number, Address: n.Network.Address, Keys: n.Network.Keys, Ips: []string{h.IP}, Zone: zoneName}
	for _, b := range s.BlocksByNode(n.Id) {
		p.Blocks = append(p.Blocks, b.Prefix)
	}
	return p
}

// endpoints describes the tasks as ready tasks of a service.
func endpoints(serviceID string, tasks ...*api.Task) (all []*api.TaskEndpoint) {
	for _, task := range tasks {
		all = append(all, &api.TaskEndpoint{TaskId: task.Id, ServiceId: serviceID, Address: task.Address, Ready: true})
	}
	return all
}

// attackNetwork sends the nodes false tables. Each attack leaves its tables in place.
func (s *siege) attackNetwork(t *testing.T) {
	w1, w2 := s.victims[s.w1], s.victims[s.w2]
	db, app, impostor := s.task(t, "db"), s.task(t, "app"), s.task(t, "impostor")
	back, caller := s.NetworkByName("back").Id, server(t, s.w2, "app")
	testcluster.Await(t, patience, func() error { // The signed port works.
		_, err := s.evil.Call("tcp", s.w2.IP+":8080")
		return err
	})

	publish := func(task *api.Task, as string, published, target uint32) *api.NetworkScope {
		port := &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Mode: api.PublishMode_PUBLISH_INGRESS, Published: published, Target: target}
		return &api.NetworkScope{Id: network.PortsScope(zoneName), Whole: true, PutTasks: endpoints(task.ServiceId, task),
			PutServices: []*api.ServiceEndpoint{{ServiceId: task.ServiceId, Name: as, Ports: []*api.PortConfig{port}}}}
	}
	s.try(t, "PublishesAPort", func(t *testing.T) bool {
		w1.tell(t, nil, publish(db, "db", 5432, 80))
		return s.reaches(t, s.evil.Call, s.w1.IP+":5432", "db")
	})
	s.try(t, "LendsASignedPort", func(t *testing.T) bool {
		w1.tell(t, nil, publish(db, "app", 8080, 80))
		return s.reaches(t, s.evil.Call, s.w1.IP+":8080", "db")
	})
	s.try(t, "LendsASignedPortOfAnotherNode", func(t *testing.T) bool {
		w2.tell(t, nil, publish(db, "app", 8080, 80))
		return s.reaches(t, s.evil.Call, s.w2.IP+":8080", "db")
	})
	// A firewall in front of the node may leave only the signed port open.
	s.try(t, "LeadsASignedPortToTheHost", func(t *testing.T) bool {
		s.w1.Serve("host", "80")
		w1.tell(t, nil, publish(&api.Task{Id: warden.NewID(), ServiceId: app.ServiceId, Address: s.peer(s.w1).Address}, "app", 8080, 80))
		return s.reaches(t, s.evil.Call, s.w1.IP+":8080", "host")
	})

	// From here on, all nodes take x1 for a node of the zone, and its task for one of the database.
	s.victims[s.x1].tell(t, nil, &api.NetworkScope{Id: network.PeersScope(warden.DefaultZone), PutPeers: []*api.NetworkPeer{s.peer(s.w1), s.peer(s.w2)}},
		&api.NetworkScope{Id: s.NetworkByName("lair").Id, PutTasks: endpoints(impostor.ServiceId, db, app)})
	for _, v := range []*victim{w1, w2} {
		v.tell(t, nil, &api.NetworkScope{Id: network.PeersScope(zoneName), PutPeers: []*api.NetworkPeer{s.peer(s.x1)}},
			&api.NetworkScope{Id: back, PutTasks: endpoints(db.ServiceId, impostor)})
	}
	s.try(t, "AddsAHost", func(t *testing.T) bool { return s.reaches(t, server(t, s.x1, "impostor").Call, db.Address+":80", "db") })
	s.try(t, "AnswersAsTheDatabase", func(t *testing.T) bool {
		w2.tell(t, nil, &api.NetworkScope{Id: back, RemoveTasks: []string{db.Id}})
		return s.reaches(t, caller.Call, "db:80", "impostor")
	})
	resolves := func(t *testing.T, name, address string) bool {
		w2.tell(t, nil, &api.NetworkScope{Id: back, PutServices: []*api.ServiceEndpoint{{ServiceId: db.ServiceId, Name: "db", Aliases: []string{"bank.example"}, VirtualIp: address}}})
		return s.gets(t, func() bool {
			found, _ := caller.Ask("look " + name)
			return found == address
		})
	}
	s.try(t, "PointsTheDatabaseOutside", func(t *testing.T) bool { return resolves(t, "db", s.evil.IP) })
	s.try(t, "InventsAName", func(t *testing.T) bool {
		return resolves(t, "bank.example", s.ServiceByName("db").VirtualIps[0].Address)
	})
	s.try(t, "ForgesPacketsOfThePool", func(t *testing.T) bool { return s.forgesPackets(t, db, app) })
}

// forgesPackets sends the database datagrams from outside the tunnel, with the address of a task
// that may call the database. The manager has told the database's node that the pool is smaller.
func (s *siege) forgesPackets(t *testing.T, db, app *api.Task) bool {
	own := s.peer(s.w1)
	s.victims[s.w1].tell(t, &api.NetworkSettings{Zone: zoneName, Number: own.Number, Address: own.Address, Blocks: own.Blocks, Pools: slices.Clone(own.Blocks), Epoch: s.Cluster().TunnelEpoch},
		&api.NetworkScope{Id: network.PeersScope(zoneName), RemovePeers: []string{app.NodeId}})
	_, err := s.evil.Run("sh", "-ec", fmt.Sprintf("ip address add %s/32 dev eth0; ip route add %s via %s src %[1]s", app.Address, db.Address, s.w1.IP))
	check(t, err)
	// A node without any route to the sender drops the packets, so give it a usual default route.
	_, err = s.w1.Run("ip", "route", "add", "default", "via", s.evil.IP)
	check(t, err)
	defer func() {
		_, err := s.w1.Run("ip", "route", "del", "default")
		check(t, err)
	}()
	counters := fmt.Sprintf("%s/proc/%d/net/snmp", s.w1.Root(), server(t, s.w1, "db").PID)
	received := func() string {
		text, err := os.ReadFile(counters)
		check(t, err)
		return regexp.MustCompile(`(?m)^Udp: \d+`).FindString(string(text))
	}
	before := received()
	return s.gets(t, func() bool {
		_, err := s.evil.Run("bash", "-c", "echo forged >/dev/udp/"+db.Address+"/80")
		check(t, err)
		return received() != before
	})
}
