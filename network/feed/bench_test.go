package feed

import (
	"crypto/rand"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/network"
	"warden/store"
)

// large is a state for benchmarks. It is changed in place, and indexes its tasks by service.
type large struct {
	*state
	byService map[string][]*api.Task
	byNode    map[string][]*api.AddressBlock
	feed      *Feed
	keys      []store.Key
}

func (l *large) TasksByService(id string) []*api.Task       { return l.byService[id] }
func (l *large) BlocksByNode(id string) []*api.AddressBlock { return l.byNode[id] }

const (
	largeNodes = 1000
	largeTasks = 100_000
	slotsOf    = 100 // tasks per service
)

// newLarge returns a state with 1,000 services of 100 tasks each. servicesOf is the number of
// services per network. on is the number of nodes over which each network's tasks are spread.
func newLarge(servicesOf, on int) *large {
	l := &large{state: newState(), byService: map[string][]*api.Task{}, byNode: map[string][]*api.AddressBlock{}}
	l.zones["a"] = &api.Zone{Id: "a", Name: "a"}
	address := netip.MustParseAddr("10.192.0.0")
	next := func() string { address = address.Next(); return address.String() }
	var nodes []string
	for i := range largeNodes {
		key := make([]byte, 32)
		rand.Read(key)
		n := &api.Node{Id: warden.NewID(), Meta: &api.Meta{Version: 1}, Zone: "a", Ip: fmt.Sprintf("192.0.%d.%d", i/250, i%250+1),
			Network: &api.NodeNetwork{Number: uint32(i + 1), Address: next(), Keys: []*api.TunnelKey{{Epoch: 1, PublicKey: key, Port: 51820}}}}
		l.nodes[n.Id] = n
		nodes = append(nodes, n.Id)
		for range 2 {
			l.byNode[n.Id] = append(l.byNode[n.Id], &api.AddressBlock{Id: next(), NodeId: n.Id, Prefix: next() + "/26"})
		}
	}
	var net *api.Network
	for i := range largeTasks / slotsOf {
		if i%servicesOf == 0 {
			net = &api.Network{Id: warden.NewID(), Meta: &api.Meta{Version: 1}, Name: fmt.Sprint("net", i), Zones: []string{"a"}}
			l.networks[net.Id] = net
		}
		s := &api.Service{Id: warden.NewID(), Meta: &api.Meta{Version: 1}, VirtualIps: []*api.VirtualIP{{NetworkId: net.Id, Address: next()}}, Spec: &api.ServiceSpec{Name: fmt.Sprint("service", i),
			Task: &api.TaskSpec{Zone: "a", Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkId: net.Id}}}}}}
		l.services[s.Id] = s
		for slot := range slotsOf {
			l.put(&api.Task{Id: warden.NewID(), Meta: &api.Meta{Version: 1}, ServiceId: s.Id, NodeId: nodes[(i/servicesOf*largeNodes/(largeTasks/slotsOf/servicesOf)+(i%10*slotsOf+slot)%on)%largeNodes], Spec: s.Spec.Task, Address: next(),
				DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true}})
		}
	}
	l.feed = &Feed{world: newWorld(), subscribers: map[string]map[*Subscriber]bool{}, ahead: map[*Subscriber]*time.Timer{}, view: func() view { return l }}
	return l
}

func (l *large) put(t *api.Task) {
	if l.tasks[t.Id] == nil {
		l.byService[t.ServiceId] = append(l.byService[t.ServiceId], t)
	}
	l.tasks[t.Id] = t
	l.keys = append(l.keys, store.Key{Kind: api.Kind_KIND_TASK, ID: t.Id})
}

// publish passes the changes from put to the feed.
func (l *large) publish() {
	l.index++
	l.feed.take(store.Changes{Keys: l.keys, Index: l.index})
	l.keys = nil
}

// drain reads all pending sets of f and returns their total size. If state is not nil, drain
// applies the sets to it.
func drain(b testing.TB, f *Subscriber, state *network.State) (bytes int) {
	for set := f.Next(); set != nil; set = f.Next() {
		bytes += set.Size()
		if state == nil {
			continue
		}
		var m api.NetworkSet
		if err := proto.Unmarshal(slices.Concat(set.Parts...), &m); err != nil {
			b.Fatal(err)
		}
		if _, err := state.Take(&m); err != nil {
			b.Fatal(err)
		}
	}
	return bytes
}

func cpu() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkElsewhere measures the cost to a manager and to a node of 100,000 tasks on 1,000 nodes.
// In one case the node is in 10 networks of 1,000 tasks each, and in the other all tasks share one
// network. It also measures what the node receives for a change in another network.
//
// It measures right after a garbage collection.
func BenchmarkElsewhere(b *testing.B) {
	for _, c := range []struct {
		name           string
		servicesOf, on int
	}{{"InTenNetworksOf1000", 10, 100}, {"InOneNetworkOfAll", 1000, largeNodes}} {
		b.Run(c.name, func(b *testing.B) {
			l := newLarge(c.servicesOf, c.on)
			l.keys = nil
			before, start := heap(), cpu()
			l.feed.take(store.Changes{Resync: true})
			begun, held := cpu()-start, heap()-before
			var bytes, again, other int
			var node, manager time.Duration
			id := l.Tasks()[0].NodeId
			state := new(network.State)
			for b.Loop() {
				state = new(network.State)
				l.feed.world.tidy(time.Now()) // clears the cached encodings
				f := l.feed.Follow(id, "a", nil, func() {})
				start := cpu()
				bytes = drain(b, f, nil)
				manager += cpu() - start
				f.Close()
				f = l.feed.Follow(id, "a", nil, func() {})
				runtime.GC() // Do not charge the node for the manager's garbage.
				start = cpu()
				drain(b, f, state)
				node += cpu() - start
				f.Close()
				f = l.feed.Follow(id, "a", state.Greeting(), func() {})
				again = drain(b, f, state)
				for _, t := range l.tasks {
					if state.Scopes[t.Spec.Network.Networks[0].NetworkId] == nil {
						t = api.Clone(t)
						t.Meta.Version++
						t.Status.Ready = !t.Status.Ready
						l.put(t)
						l.publish()
						other = drain(b, f, state)
						break
					}
				}
				f.Close()
			}
			after := heap()
			runtime.KeepAlive(state)
			state = nil
			b.ReportMetric(float64(after-heap())/(1<<20), "node-MiB")
			b.ReportMetric(begun.Seconds()*1e3, "manager-ms/start")
			b.ReportMetric(float64(held)/(1<<20), "manager-MiB")
			b.ReportMetric(float64(bytes), "B/first-state")
			b.ReportMetric(float64(again), "B/reconnect")
			b.ReportMetric(float64(other), "B/change-elsewhere")
			b.ReportMetric(manager.Seconds()*1e3/float64(b.N), "manager-ms/first-state")
			b.ReportMetric(node.Seconds()*1e3/float64(b.N), "node-ms/first-state")
		})
	}
}

// BenchmarkRollingUpdate replaces 10,000 tasks, in batches of 100, in one network that spans all
// 1,000 nodes. In each batch the old tasks stop being ready and new tasks are assigned. Then the
// new tasks become ready and the old tasks end.
//
// Limit: each node hears of 40,000 changes.
func BenchmarkRollingUpdate(b *testing.B) {
	l := newLarge(1000, largeNodes)
	l.keys = nil
	l.feed.take(store.Changes{Resync: true})
	var all []*Subscriber
	for id := range l.nodes {
		f := l.feed.Follow(id, "a", nil, func() {})
		drain(b, f, nil)
		all = append(all, f)
	}
	one := new(network.State)
	node := l.feed.Follow(all[0].nodeID, "a", nil, func() {})
	drain(b, node, one)
	var bytes, sets int
	var manager, taken time.Duration
	send := func() {
		start := cpu()
		l.publish()
		for _, f := range all {
			for set := f.Next(); set != nil; set = f.Next() {
				bytes += set.Size()
				sets++
			}
		}
		manager += cpu() - start
		start = cpu()
		drain(b, node, one)
		taken += cpu() - start
	}
	change := func(t *api.Task, f func(*api.Task)) *api.Task {
		t = api.Clone(t)
		t.Meta.Version++
		f(t)
		l.put(t)
		return t
	}
	for b.Loop() {
		var old []*api.Task
		for _, t := range l.tasks {
			if t.Holds() {
				old = append(old, t)
			}
			if len(old) == 10_000 {
				break
			}
		}
		for batch := range slices.Chunk(old, 100) {
			var next []*api.Task
			for i, t := range batch {
				batch[i] = change(t, func(t *api.Task) { t.DesiredState = api.TaskState_TASK_SHUTDOWN })
				n := api.Clone(t)
				n.Id, n.Meta, n.Status = warden.NewID(), &api.Meta{Version: 1}, &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED}
				l.put(n)
				next = append(next, n)
			}
			send()
			for i, t := range batch {
				change(next[i], func(t *api.Task) { t.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true} })
				change(t, func(t *api.Task) { t.Status = &api.TaskStatus{State: api.TaskState_TASK_SHUTDOWN} })
			}
			send()
		}
	}
	n := float64(b.N)
	b.ReportMetric(float64(bytes)/n/largeNodes/1e3, "kB/node")
	b.ReportMetric(float64(sets)/n/largeNodes, "sets/node")
	b.ReportMetric(manager.Seconds()*1e3/n, "manager-ms")
	b.ReportMetric(taken.Seconds()*1e3/n, "node-ms")
}
