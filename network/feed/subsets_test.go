package feed

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/network"
	"warden/store"
)

// site is a zone with the service web, which publishes the ports 80 and 81. Its state changes in
// place.
type site struct {
	*state
	t    fataler
	feed *Feed
	keys []store.Key
	made int // tasks
}

func newSite(t fataler, nodes int) *site {
	s := &site{state: newState(), t: t}
	for i := range nodes {
		s.putNode(i, "a", warden.OldestVersion)
	}
	s.feed = s.newFeed()
	return s
}

func (s *site) newFeed() *Feed {
	f := New(nil)
	f.view = func() view { return s }
	f.take(store.Changes{Resync: true})
	return f
}

func (s *site) note(kind api.Kind, id string) { s.keys = append(s.keys, store.Key{Kind: kind, ID: id}) }

func (s *site) putNode(number int, zone string, version uint32) {
	id := fmt.Sprint("n", number)
	s.nodes[id] = &api.Node{Id: id, Zone: zone, Network: &api.NodeNetwork{Number: uint32(number)},
		Description: &api.NodeDescription{ApplyVersion: version}}
	s.note(api.Kind_KIND_NODE, id)
}

func (s *site) removeNode(id string) {
	s.evicted = append(s.evicted, &api.Tombstone{Id: id, Zone: s.nodes[id].Zone, Meta: &api.Meta{Index: s.index + 1}})
	delete(s.nodes, id)
	s.note(api.Kind_KIND_NODE, id)
}

// scale gives web ready tasks in the slots from 1 to replicas.
func (s *site) scale(replicas int) {
	had := int(s.services["web"].GetSpec().GetReplicas())
	s.services["web"] = &api.Service{Id: "web", Spec: &api.ServiceSpec{Replicas: uint64(replicas), Task: &api.TaskSpec{Zone: "a"}},
		Ports: []*api.PortConfig{{Published: 80, Target: 80, Zones: []string{"edge"}}, {Published: 81, Target: 81}}}
	s.note(api.Kind_KIND_SERVICE, "web")
	for _, t := range s.tasks {
		if t.Slot > uint64(replicas) {
			s.setStatus(t, nil)
		}
	}
	for slot := had + 1; slot <= replicas; slot++ {
		s.start(uint64(slot))
	}
}

func running(silent ...*api.HostPort) *api.TaskStatus {
	return &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true, Silent: silent}
}

func (s *site) start(slot uint64) {
	s.made++
	s.setStatus(&api.Task{Id: fmt.Sprint("t", s.made), ServiceId: "web", Slot: slot, NodeId: fmt.Sprint("n", int(slot)%len(s.nodes)),
		Spec: &api.TaskSpec{Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}}, Address: "10.192.0.1",
		DesiredState: api.TaskState_TASK_RUNNING}, running())
}

// setStatus removes the task if status is nil.
func (s *site) setStatus(t *api.Task, status *api.TaskStatus) {
	t = api.Shallow(t)
	if t.Status, s.tasks[t.Id] = status, t; status == nil {
		delete(s.tasks, t.Id)
	}
	s.note(api.Kind_KIND_TASK, t.Id)
}

func (s *site) commit() {
	s.index++
	s.feed.take(store.Changes{Keys: s.keys, Index: s.index})
	s.keys = nil
}

// listener is a node that takes sets as the network process does.
type listener struct {
	network.State
	t          fataler
	subscriber *Subscriber
	batch      network.Batch
	heardAll   bool // as an older node does
}

// connect gives the node a new subscriber. n is nil for a node without a state.
func (s *site) connect(n *listener, f *Feed, id string) *listener {
	if n == nil {
		n = &listener{t: s.t}
	} else {
		n.subscriber.Close()
	}
	n.subscriber = f.Follow(id, s.nodes[id].Zone, n.Greeting(), func() {})
	return n
}

func (n *listener) take(set *Set) {
	m := new(api.NetworkSet)
	if err := proto.Unmarshal(slices.Concat(set.Parts...), m); err != nil {
		n.t.Fatalf("Unmarshal of a set: %v", err)
	}
	sets, err := n.batch.Add(m)
	if removal := n.Ahead(m); removal != nil {
		sets = append(sets, removal)
	}
	for i := 0; err == nil && i < len(sets); i++ {
		_, err = n.Take(sets[i])
	}
	if err != nil {
		n.t.Fatalf("taking a set: %v", err)
	}
}

// catchUp takes all pending sets, and returns their size.
func (n *listener) catchUp() (bytes int) {
	for set := n.subscriber.Next(); set != nil; set = n.subscriber.Next() {
		n.take(set)
		bytes += set.Size()
	}
	return bytes
}

// checkUpdate lets the node catch up. A node takes a task for ended if the task is not ready and
// leaves an unchanged subset, so that must not happen to a task that runs.
func (n *listener) checkUpdate(s *site) {
	before, subsets := maps.Clone(n.Ports().Tasks), n.Ports().Services["web"].GetSubsets()
	n.catchUp()
	for id, e := range before {
		hasLeft := n.Ports().Tasks[id] == nil && n.Ports().Services["web"].GetSubsets() == subsets
		if hasLeft && !e.Ready && s.tasks[id] != nil && !n.heardAll {
			s.t.Fatalf("task %s runs, but seems to have ended", id)
		}
	}
	n.heardAll = len(n.Ports().Tasks) == len(s.tasks)
}

// heardBy returns the tasks of web that a node would get, without the cost of encoding them.
func (s *site) heardBy(id string) (tasks []*api.TaskEndpoint) {
	r := s.feed.world.rosters["web"]
	var heard []*backend
	if r.split == nil {
		heard = slices.Collect(maps.Values(r.tasks))
	} else {
		sub := &Subscriber{f: s.feed, nodeID: id}
		for _, p := range sub.portionsIn(s.feed.world.scope(network.PortsScope(r.zone))) {
			sub.compare(portion{}, p, func(_, b *backend) { heard = append(heard, b) })
		}
	}
	for _, b := range heard {
		tasks = append(tasks, b.entry)
	}
	return tasks
}

// checkBalance lets each node make the same number of calls to a port.
func (s *site) checkBalance(port uint32) {
	isUnused := func(e *api.TaskEndpoint) bool {
		return !e.Ready || slices.ContainsFunc(slices.Concat(e.Silent, e.ExcludedPorts), func(p *api.HostPort) bool { return p.Port == port })
	}
	open, calls := 0, map[string]float64{}
	for _, t := range s.tasks {
		if !isUnused(taskOf(t)) {
			open++
		}
	}
	for id := range s.nodes {
		used := slices.DeleteFunc(s.heardBy(id), isUnused)
		if len(used) == 0 && open > 0 {
			s.t.Fatalf("port %d of node %s leads to none of %d tasks", port, id, open)
		}
		for _, e := range used {
			calls[e.TaskId] += float64(open) / float64(len(s.nodes)*len(used))
		}
	}
	if len(calls) != open {
		s.t.Fatalf("port %d leads to %d tasks, want all %d", port, len(calls), open)
	}
	for id, share := range calls {
		if share > 1.23 {
			s.t.Fatalf("task %s gets %.2f times its share at port %d, want at most 1.23", id, share, port)
		}
	}
}

// TestSubsetsStayBalancedAndExact changes a large service at random. The calls must stay balanced,
// and a node that follows the changes must know what a new manager would tell it.
func TestSubsetsStayBalancedAndExact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		s := newSite(t, 30+random.IntN(120))
		s.scale(wholeMax + 50)
		n := s.connect(nil, s.feed, "n1")
		for range 5 {
			// A change hits a share of the tasks or nodes: at random, or in one range of keys.
			share, byKey := random.Float64(), random.IntN(2) == 0
			hits := func(number uint64) bool {
				return byKey && float64(keyOf(number))/(1<<32) < share || !byKey && random.Float64() < share
			}
			statuses := []*api.TaskStatus{nil, running(), running(&api.HostPort{Port: 81}), {State: api.TaskState_TASK_RUNNING}}
			switch step := random.IntN(8); step {
			case 4, 5:
				s.scale(wholeMax - 200 + random.IntN(500))
			case 6:
				for _, node := range s.Nodes() {
					if node.Id != "n1" && hits(uint64(node.Network.Number)) && random.IntN(2) == 0 {
						s.removeNode(node.Id)
					}
				}
			case 7:
				s.putNode(1, "a", warden.OldestVersion-random.Uint32N(2))
			default:
				for _, task := range s.Tasks() {
					if hits(task.Slot) {
						s.setStatus(task, statuses[step])
					}
				}
			}
			if s.commit(); random.IntN(4) == 0 {
				s.connect(n, s.feed, "n1")
			}
			if random.IntN(3) > 0 {
				n.checkUpdate(s)
			}
		}
		s.checkBalance(80)
		s.checkBalance(81)
		fresh := s.connect(nil, s.newFeed(), "n1")
		fresh.catchUp()
		if n.catchUp(); !maps.EqualFunc(n.Greeting().Sums, fresh.Greeting().Sums, slices.Equal) {
			t.Fatalf("the node knows\n%s\n\nwant\n%s", text(&n.State), text(&fresh.State))
		}
	})
}

func TestWhoGetsASubset(t *testing.T) {
	s := newSite(t, 2500)
	s.putNode(2, "a", warden.OldestVersion-1)
	s.putNode(2500, "edge", warden.OldestVersion)
	usual, older, edge := s.connect(nil, s.feed, "n1"), s.connect(nil, s.feed, "n2"), s.connect(nil, s.feed, "n2500")
	for _, replicas := range []int{wholeMax, wholeMax + 1, 8000, 3} {
		s.scale(replicas)
		s.commit()
		for _, n := range []*listener{usual, older, edge} {
			n.catchUp()
			least, most := replicas, replicas
			if n == usual && replicas > wholeMax {
				least, most = groupTasks, 2*groupTasks
			}
			if got := len(n.Ports().Tasks); got < least || got > most {
				t.Errorf("node %s hears of %d of %d tasks, want %d to %d", n.subscriber.nodeID, got, replicas, least, most)
			}
		}
		for id, task := range s.tasks {
			if task.NodeId == "n1" && usual.Ports().Tasks[id] == nil {
				t.Errorf("with %d tasks, a node does not hear of its own task %s", replicas, id)
			}
		}
		if bytes := s.connect(usual, s.feed, "n1").catchUp(); bytes > 100 {
			t.Errorf("with %d tasks, a new session costs %d bytes, want no entries", replicas, bytes)
		}
	}
}

// TestUpdateKeepsSubsets replaces all tasks, a twentieth at a time. No running task may leave the
// subset of a node, because that would move UDP flows.
func TestUpdateKeepsSubsets(t *testing.T) {
	s := newSite(t, 300)
	s.scale(1000)
	s.commit()
	commit := func() {
		before := s.heardBy("n7")
		s.commit()
		after := s.heardBy("n7")
		for _, e := range before {
			if s.tasks[e.TaskId] != nil && !slices.ContainsFunc(after, func(o *api.TaskEndpoint) bool { return o.TaskId == e.TaskId }) {
				t.Fatalf("task %s has left the subset, although it runs", e.TaskId)
			}
		}
	}
	for tasks := range slices.Chunk(s.Tasks(), 50) {
		for _, task := range tasks {
			s.setStatus(task, &api.TaskStatus{State: api.TaskState_TASK_RUNNING})
		}
		commit()
		for _, task := range tasks {
			s.setStatus(task, nil)
			s.start(task.Slot)
		}
		commit()
	}
}

func TestEveryNodeReachesAnElectedLeader(t *testing.T) {
	s := newSite(t, 300)
	s.scale(1000)
	for _, task := range s.Tasks()[1:] {
		s.setStatus(task, running(&api.HostPort{Port: 81}))
	}
	s.commit()
	s.checkBalance(80)
	s.checkBalance(81)
}

func TestSubsetsEndWithTheirService(t *testing.T) {
	s := newSite(t, 100)
	s.scale(1000)
	s.commit()
	n := s.connect(nil, s.feed, "n1")
	n.catchUp()
	delete(s.services, "web")
	s.note(api.Kind_KIND_SERVICE, "web")
	s.commit()
	if n.catchUp(); len(n.Ports().Tasks)+len(n.Ports().Services) > 0 {
		t.Errorf("the node still hears of %d tasks and %d services", len(n.Ports().Tasks), len(n.Ports().Services))
	}
}

func TestGlobalServiceKeepsItsSubsets(t *testing.T) {
	s := newSite(t, wholeMax+1)
	s.scale(wholeMax + 1)
	s.services["web"].Spec.Replicas = 0
	s.commit()
	s.setStatus(s.Tasks()[0], nil)
	if s.commit(); len(s.heardBy("n7")) > 2*groupTasks {
		t.Errorf("while one task is replaced, a node hears of %d tasks", len(s.heardBy("n7")))
	}
}

// After a restore, a node has a higher index than its manager, and tasks that the backup lacks.
func TestSubsetsAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost, restored := newSite(t, 100), newSite(t, 100)
		for _, s := range []*site{lost, restored} {
			s.scale(600)
			s.commit()
		}
		lost.scale(700)
		lost.commit()
		n, fresh := lost.connect(nil, lost.feed, "n7"), restored.connect(nil, restored.feed, "n7")
		n.catchUp()
		fresh.catchUp()
		restored.connect(n, restored.newFeed(), "n7").catchUp()
		time.Sleep(aheadMax + time.Second)
		n.catchUp()
		got, want := slices.Sorted(maps.Keys(n.Ports().Tasks)), slices.Sorted(maps.Keys(fresh.Ports().Tasks))
		if !slices.Equal(got, want) || len(want) == 0 || len(want) > 300 {
			t.Errorf("after a restore, the node hears of %v, want the subset %v", got, want)
		}
	})
}

// TestAChangeOfIPv6ReachesNodes changes nothing else in the tasks of a small service, and in those
// of a service with subsets.
func TestAChangeOfIPv6ReachesNodes(t *testing.T) {
	for _, replicas := range []int{3, wholeMax + 50} {
		s := newSite(t, 100)
		s.scale(replicas)
		n := s.connect(nil, s.feed, "n1")
		for _, want := range []*api.TaskIPv6{nil, {}, {Silent: []*api.HostPort{{Port: 81}}}, nil} {
			for _, task := range s.Tasks() {
				s.setStatus(task, &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true, Health: api.Health_HEALTH_HEALTHY, Ipv6: want})
			}
			s.commit()
			n.checkUpdate(s)
			if heard := len(n.Ports().Tasks); heard == 0 || (heard < replicas) != (replicas > wholeMax) {
				t.Fatalf("the node hears of %d of %d tasks", heard, replicas)
			}
			for _, e := range n.Ports().Tasks {
				if !proto.Equal(e.Ipv6, want) || e.Checked != (want != nil) {
					t.Fatalf("with %d tasks, the node has %v, want the IPv6 report %v", replicas, e, want)
				}
			}
		}
	}
}
