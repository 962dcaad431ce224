package feed

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/zoneview"
)

// records is a state without rules.
type records map[store.Key]store.Record

func (all records) put(r store.Record) store.Key {
	kind, _ := store.Unwrap(store.Wrap(r))
	key := store.Key{Kind: kind, ID: r.GetId()}
	all[key] = r
	return key
}

func (all records) view(t interface{ Fatal(...any) }) *store.View {
	var objects []*api.Object
	for _, key := range slices.SortedFunc(maps.Keys(all), store.Key.Compare) {
		objects = append(objects, store.Wrap(all[key]))
	}
	var b bytes.Buffer
	if err := store.WriteSnapshot(&b, objects...); err != nil {
		t.Fatal(err)
	}
	s, err := store.ReadState(&b)
	if err != nil {
		t.Fatal(err)
	}
	return s.View()
}

// detached returns a zone that no goroutine keeps up to date, and a subscriber of it.
func detached(name string) (*zone, *Subscriber) {
	z := &zone{view: newView(name), subscribers: map[*Subscriber]bool{}}
	return z, &Subscriber{zone: z, wake: make(chan struct{}, 1)}
}

func id(text string) string { return text + strings.Repeat("0", warden.IDLength-len(text)) }

// draw returns one of a few records. Everything that only the zone "other" may know has that word
// in it, or the word "canary".
func draw(t *rapid.T) store.Record {
	pick := func(texts ...string) string { return rapid.SampledFrom(texts).Draw(t, "") }
	n, zone := pick("1", "2", "3"), pick("own", "own", "other")
	spec := func() *api.TaskSpec {
		return &api.TaskSpec{Zone: zone, Image: zone + pick("1", "2"), Env: []string{"canary" + pick("1", "2")},
			Configs: []*api.SecretReference{{SecretId: id("c"), Version: uint64(len(pick("", "1", "22")))}}}
	}
	switch pick("node", "network", "config", "service", "service", "task", "task", "task") {
	case "node":
		return &api.Node{Id: id("n" + n), Zone: zone, Hostname: zone + pick("a", "b"), NextZone: "other", KeyHash: []byte("canary" + n)}
	case "network":
		return &api.Network{Id: id("w" + n), Name: zone + n, Zones: slices.Compact([]string{zone, "other"})}
	case "config":
		return &api.Secret{Id: id("c"), Name: "canary", Config: true, CurrentVersion: uint64(len(pick("1", "22")))}
	case "service":
		return &api.Service{Id: id("s" + n), Spec: &api.ServiceSpec{Name: zone + n, Replicas: uint64(len(pick("1", "22"))), Task: spec()},
			Previous: &api.PreviousSpec{Spec: &api.ServiceSpec{Name: "other"}}}
	}
	state := func() api.TaskState {
		return rapid.SampledFrom([]api.TaskState{api.TaskState_TASK_RUNNING, api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN}).Draw(t, "")
	}
	return &api.Task{Id: id("t" + n + pick("a", "b")), ServiceId: id("s" + n), NodeId: id("n" + pick("1", "2")), Spec: spec(), DesiredState: state(),
		Status: &api.TaskStatus{State: state(), Error: "canary"}}
}

// expected computes the view of the zone "own" from scratch, with the functions of the managers'
// own lists.
func expected(v *store.View) (lines []*api.Line) {
	current := func(id string) uint64 { return v.File(id).GetCurrentVersion() }
	own := func(r store.Record) bool { return r.GetId() != "" && zoneview.InZone(store.Wrap(r), "own") }
	for _, n := range slices.DeleteFunc(v.Nodes(), func(n *api.Node) bool { return !own(n) }) {
		lines = append(lines, &api.Line{Object: store.Wrap(zoneview.Node(n)), Node: &api.NodeState{NodeId: n.Id}})
	}
	for _, n := range slices.DeleteFunc(v.Networks(), func(n *api.Network) bool { return !own(n) }) {
		lines = append(lines, &api.Line{Object: store.Wrap(zoneview.Network(n, "own"))})
	}
	for _, s := range slices.DeleteFunc(v.Services(), func(s *api.Service) bool { return !own(s) }) {
		tasks := slices.DeleteFunc(v.TasksByService(s.Id), func(t *api.Task) bool { return !own(t) })
		lines = append(lines, &api.Line{Object: store.Wrap(zoneview.Service(s)), Rollout: api.RolloutOf(s, slices.Values(tasks), current, nil)})
	}
	for _, t := range slices.DeleteFunc(v.Tasks(), func(t *api.Task) bool { return !own(t) }) {
		line := &api.Line{Object: store.Wrap(zoneview.Task(t, zoneview.TaskSpec(t.Spec)))}
		if n := v.Node(t.NodeId); own(n) {
			line.Hostname = n.Hostname
		}
		if s := v.Service(t.ServiceId); own(s) {
			line.Current = new(!api.Outdated(api.Resolve(s.Spec.Task, current))(t))
		}
		lines = append(lines, line)
	}
	slices.SortFunc(lines, zoneview.Compare)
	return lines
}

func linesOf(c *zoneview.Copy) (lines []*api.Line) {
	for _, kind := range []api.Kind{api.Kind_KIND_NODE, api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_NETWORK} {
		for line := range c.Browse(context.Background(), &api.BrowseRequest{Kind: kind}) {
			lines = append(lines, line)
		}
	}
	return lines
}

// After any changes, a node that has taken all its sets has the view of the newest state, and no
// set has told it anything of another zone or any hidden value.
func TestCopyFollowsTheState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := records{}
		z, subscriber := detached("own")
		var c zoneview.Copy
		for step := range 12 {
			changes := store.Changes{Resync: step == 0 || rapid.IntRange(0, 9).Draw(t, "resync") == 9}
			for range rapid.IntRange(1, 6).Draw(t, "changes") {
				key := all.put(draw(t))
				if rapid.IntRange(0, 5).Draw(t, "remove") == 5 {
					delete(all, key)
				}
				if !changes.Resync {
					changes.Keys = append(changes.Keys, key)
				}
			}
			v := all.view(t)
			z.change(func(w *view) { w.update(v, changes) })
			if rapid.Bool().Draw(t, "slow") {
				continue
			}
			for set := subscriber.next(); set != nil; set = subscriber.next() {
				if b, _ := proto.Marshal(set); bytes.Contains(b, []byte("other")) || bytes.Contains(b, []byte("canary")) {
					t.Fatalf("the node got %v", set)
				}
				if err := c.Apply(set, "own"); err != nil {
					t.Fatal(err)
				}
			}
			if got, want := linesOf(&c), expected(v); !slices.EqualFunc(got, want, func(a, b *api.Line) bool { return proto.Equal(a, b) }) {
				t.Fatalf("the node has\n%v, want\n%v", got, want)
			}
		}
	})
}

// large returns a state with one service of n tasks, and the key of one task.
func large(n int) (all records, one store.Key) {
	all = records{}
	s := storetest.Service("web", "own")
	all.put(s)
	for slot := range uint64(n) {
		one = all.put(storetest.Task(s, slot+1))
	}
	return all, one
}

// flipper returns a function that changes the state of one task among n, and returns the next set.
func flipper(t testing.TB, n int) func() *api.ViewSet {
	all, key := large(n)
	views := []*store.View{all.view(t)}
	all[key].(*api.Task).Status.State = api.TaskState_TASK_RUNNING
	views = append(views, all.view(t))
	z, subscriber := detached("own")
	z.change(func(w *view) { w.update(views[0], store.Changes{Resync: true}) })
	for subscriber.next() != nil {
	}
	return func() *api.ViewSet {
		slices.Reverse(views)
		z.change(func(w *view) { w.update(views[0], store.Changes{Keys: []store.Key{key}}) })
		return subscriber.next()
	}
}

func TestCostOfAChange(t *testing.T) {
	var allocations []float64
	for _, n := range []int{10, 2000} {
		flip := flipper(t, n)
		if set := flip(); len(set.Put) != 2 || set.Put[0].GetRollout().GetRunning() != 1 {
			t.Errorf("a task among %d starts to run, and the node gets %v; want its service and itself", n, set)
		}
		allocations = append(allocations, testing.AllocsPerRun(10, func() { flip() }))
	}
	if allocations[1] > 2*allocations[0] {
		t.Errorf("a change needs %v allocations in a small and in a large zone", allocations)
	}
}

// A subscriber that takes nothing while records come and go holds a bounded backlog, and then gets
// the whole view.
func TestBacklogIsBounded(t *testing.T) {
	z, subscriber := detached("own")
	subscriber.next()
	all, _ := large(removalsSlack)
	z.change(func(w *view) { w.update(all.view(t), store.Changes{Resync: true}) })
	z.change(func(w *view) { w.update(records{}.view(t), store.Changes{Resync: true}) })
	if set := subscriber.next(); !set.GetBegins() || !set.GetCompletes() || len(set.Put)+len(set.Remove) > 0 {
		t.Errorf("next() = a set with %d removals, want an empty full copy", len(set.GetRemove()))
	}
}

// Subscribers of a zone share one view, which has the leader's knowledge of nodes and keeps it
// while no leader answers. A subscriber that reads nothing delays no other.
func TestFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := storetest.Manager(warden.NewID())
		s := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(storetest.Zone(n.Zone)), store.Wrap(n))
		var asked atomic.Int32
		f := New(s, func(_ context.Context, ids []string) ([]*api.NodeState, error) {
			switch asked.Add(1) {
			case 1:
				return []*api.NodeState{{NodeId: ids[0], Liveness: api.Liveness_LIVENESS_READY}}, nil
			case 2:
				return nil, warden.Errorf(warden.CodeNoLeader, "", "election")
			}
			return []*api.NodeState{{NodeId: ids[0], Liveness: api.Liveness_LIVENESS_DOWN, SeenNs: int64(asked.Load())}}, nil
		})
		idle, w := f.Follow(n.Zone), f.Follow(n.Zone)
		want := func(text string) {
			t.Helper()
			set, err := w.Next(t.Context())
			if err != nil || len(set.Put) != 1 {
				t.Fatalf("Next() = %v, %v", set, err)
			}
			if got := fmt.Sprint(zoneview.KeyOf(set.Put[0]).Kind, " ", set.Put[0].GetNode().GetLiveness().Word(), " ", asked.Load()); got != text {
				t.Errorf("Next() = %q, want %q", got, text)
			}
		}
		want("KIND_NODE ready 1")
		want("KIND_NODE down 3")
		warden.Sleep(t.Context(), 2*statesPeriod+batchTime)
		storetest.Propose(t, s, store.Put(storetest.Service("web", n.Zone), 0))
		want("KIND_SERVICE unknown 5")
		idle.Close()
		if w.Close(); len(f.zones) > 0 {
			t.Error("the feed keeps a zone without subscribers")
		}
	})
}

func BenchmarkChangeAmong10000Tasks(b *testing.B) {
	flip := flipper(b, 10_000)
	for b.Loop() {
		flip()
	}
}

func BenchmarkWholeViewOf10000Tasks(b *testing.B) {
	all, _ := large(10_000)
	v := all.view(b)
	for b.Loop() {
		z, subscriber := detached("own")
		z.change(func(w *view) { w.update(v, store.Changes{Resync: true}) })
		size := 0
		for set := subscriber.next(); set != nil; set = subscriber.next() {
			size += proto.Size(set)
		}
		b.ReportMetric(float64(size), "bytes/view")
	}
}
