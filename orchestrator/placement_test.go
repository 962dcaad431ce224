package orchestrator_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
	"warden/orchestrator"
	"warden/scheduler"
	"warden/store"
	"warden/store/storetest"
)

// Tasks are spread over the racks first, and then over the nodes. A change of the placement options
// moves no running task, and applies only to new tasks.
func TestPlacementPreferences(t *testing.T) {
	b := newBed(t)
	rack := func(name string) func(*api.Node) {
		return func(n *api.Node) { n.Labels = map[string]string{"rack": name} }
	}
	b.node("a1", b.token, rack("a"))
	b.node("a2", b.token, rack("a"))
	b.node("a3", b.token, rack("a"))
	b.node("b1", b.token, rack("b"))
	web := b.service("web", 4, func(s *api.Service) { s.Spec.Placement = &api.Placement{Spreads: []string{"node.labels.rack"}} })
	b.settle()
	count := map[string]int{}
	for _, x := range b.wanted(web) {
		count[b.s.View().Node(x.NodeId).Labels["rack"]]++
	}
	if count["a"] != 2 || count["b"] != 2 {
		t.Errorf("tasks by rack: %v, want 2 each", count)
	}
	b.runAll(web)
	before := b.picture(web)
	b.changeService(web, func(s *api.Service) { s.Spec.Placement = &api.Placement{ReplicasMaxPerNode: 1} })
	b.settle()
	b.want(web, before)
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 6 })
	b.settle()
	waits := 0
	for _, x := range b.wanted(web) {
		if x.NodeId == "" && x.Status.ReasonClass == scheduler.ClassMaxPerNode {
			waits++
		}
	}
	if waits != 1 { // b1 has two tasks, and each other node has one
		t.Errorf("%d tasks wait, want 1: %s", waits, b.picture(web))
	}
}

// A task with an affinity waits for the matching task, even if that task is placed in the same
// pass. An anti-affinity keeps two tasks on different nodes, whichever of the two declares it.
func TestAffinities(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	b.node("b", b.token)
	b.node("c", b.token)
	place := func(p *api.Placement) func(*api.Service) {
		return func(s *api.Service) { s.Spec.Placement = p }
	}
	web := b.service("web", 2, place(&api.Placement{Affinities: []string{"service==db"}}))
	b.settle()
	b.want(web, "1:pending 2:pending")
	if class := b.wanted(web)[0].Status.ReasonClass; class != scheduler.ClassAffinity {
		t.Errorf("it waits because of %q", class)
	}
	db := b.service("db", 1, place(&api.Placement{AntiAffinities: []string{"container.labels.tier==cache"}}))
	b.settle()
	on := b.s.View().Node(b.wanted(db)[0].NodeId).Hostname
	b.want(web, "1:assigned@"+on+" 2:assigned@"+on)
	cache := b.service("cache", 3, func(s *api.Service) { s.Spec.Task.Labels = map[string]string{"tier": "cache"} })
	b.settle()
	for _, x := range b.wanted(cache) {
		if b.s.View().Node(x.NodeId).Hostname == on {
			t.Errorf("%s is on the node of db: %s", x.Name(), b.picture(cache))
		}
	}
}

// A service's placement strategy overrides the cluster's.
func TestPlacementStrategies(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	b.node("b", b.token)
	cluster := api.Clone(b.s.View().Cluster())
	cluster.PlacementStrategy = api.PlacementStrategy_PLACEMENT_STRATEGY_BINPACK
	b.apply(store.Put(cluster, cluster.Meta.Version))
	together := b.service("together", 4)
	b.settle()
	first := b.wanted(together)[0].NodeId
	for _, x := range b.wanted(together) {
		if x.NodeId != first {
			t.Errorf("binpack: %s", b.picture(together))
		}
	}
	apart := b.service("apart", 2, func(s *api.Service) {
		s.Spec.Placement = &api.Placement{Strategy: api.PlacementStrategy_PLACEMENT_STRATEGY_SPREAD}
	})
	b.settle()
	if x := b.wanted(apart); x[0].NodeId == x[1].NodeId {
		t.Errorf("spread: %s", b.picture(apart))
	}
}

// A node whose architecture the image does not support gets none of its tasks. A list of platforms
// that was recorded for another image is ignored.
func TestPlatformOfTheImage(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	b.node("arm", b.token, func(n *api.Node) { n.Description.Arch = "aarch64" })
	made := func(of string) func(*api.Service) {
		return func(s *api.Service) {
			s.Spec.Task.Platforms = &api.ImagePlatforms{Image: of, Names: []string{"linux/arm64"}}
		}
	}
	image := storetest.Service("x", "default").Spec.Task.Image
	web := b.service("web", 2, made(image))
	old := b.service("old", 2, made("another"))
	b.settle()
	b.want(web, "1:assigned@arm 2:assigned@arm")
	if picture := b.picture(old); !strings.Contains(picture, "@a") || strings.Contains(picture, "pending") {
		t.Errorf("tasks whose image has unknown platforms: %s", picture)
	}
	b.runAll(web)
	b.changeService(web, func(s *api.Service) { s.Spec.Task.Platforms.Names = []string{"linux/amd64"} })
	b.settle()
	b.want(web, "1:running@arm 2:running@arm")
}

// A task waits for its generic resources. Explain gives the reason for each node, even for a
// service that does not exist yet, and lists first the node that would get the task.
func TestGenericResourcesAreExplained(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	b.node("b", b.token, func(n *api.Node) { n.Description.GenericResources = map[string]int64{"gpu": 3} })
	b.node("c", b.pci)
	gpus := func(s *api.Service) { s.Spec.Task.Resources = &api.Resources{Generic: map[string]int64{"gpu": 2}} }
	explain := func(s *api.Service) string {
		var lines []string
		for _, n := range orchestrator.Explain(b.s.View(), func(id string) api.Liveness { return b.input().Liveness(id) }, s) {
			if n.ReasonClass == scheduler.ClassInactive { // the manager
				continue
			}
			lines = append(lines, fmt.Sprint(n.Hostname, " ", n.Tasks, " ", n.Fits, " ", n.Reason))
		}
		return strings.Join(lines, "\n")
	}
	fresh := storetest.Service("fresh", "default")
	gpus(fresh)
	want := "b 0 true \na 0 false the node has 0 gpu free, but the task needs 2\nc 0 false the node is in zone \"pci\", not \"default\""
	if got := explain(fresh); got != want {
		t.Errorf("Explain() of a service that does not exist =\n%s\nwant\n%s", got, want)
	}
	ai := b.service("ai", 2, gpus)
	b.settle()
	if waits := b.wanted(ai)[1]; !strings.Contains(b.picture(ai), "1:assigned@b") || waits.Status.ReasonClass != scheduler.ClassGeneric {
		t.Errorf("tasks: %s, the second waits because of %q", b.picture(ai), waits.Status.Message)
	}
	if got, want := explain(b.s.View().Service(ai)), "the node has 1 gpu free, but the task needs 2"; !strings.Contains(got, "b 1 false "+want) {
		t.Errorf("Explain() =\n%s\nwant %q of node b", got, want)
	}
}

// If every node has its maximum of tasks, a start-first update stops the old task first, because it
// would otherwise wait forever. With room for one more task, the update stays start-first.
func TestStartFirstAtMaximum(t *testing.T) {
	for _, c := range []struct {
		replicas uint64
		least    int
	}{{6, 5}, {5, 5}} {
		b := newBed(t)
		for _, n := range []string{"a", "b", "c"} {
			b.node(n, b.token)
		}
		web := b.service("web", c.replicas, func(s *api.Service) {
			s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, Order: api.UpdateOrder_UPDATE_ORDER_START_FIRST}
			s.Spec.Placement = &api.Placement{ReplicasMaxPerNode: 2}
		})
		b.finish(web, 0)
		b.now = b.now.Add(time.Minute)
		b.update(web)
		start := b.now
		b.finish(web, c.least)
		if st := b.status(web); st.State != api.UpdateState_UPDATE_COMPLETED || b.now.Sub(start) > time.Minute || b.spread(web) == "" {
			t.Errorf("%d tasks: %v after %v", c.replicas, st, b.now.Sub(start))
		}
	}
}

// If a task with an affinity is placed in the same pass as the matching task, it is committed after
// that task, even if the pass takes several commands.
func TestCompanyIsCommittedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.node("a")
		r.quiet()
		var ops []*api.Operation
		var ids []string
		for i := range 3 { // each service has an affinity to the service with the next ID
			s := storetest.Service(fmt.Sprint("s", i), "default")
			s.Id, s.Spec.Replicas = fmt.Sprint(i)+s.Id[1:], 400
			if i < 2 {
				s.Spec.Placement = &api.Placement{Affinities: []string{fmt.Sprint("service==s", i+1)}}
			}
			ops, ids = append(ops, store.Put(s, 0)), append(ids, s.Id)
		}
		r.store.mu.Lock()
		// delay the first command, so that others could overtake it
		r.store.lose = func(cmd *api.Command) error {
			if cmd.Operations[0].GetPut().GetObject().GetTask().GetServiceName() == "s2" {
				time.Sleep(time.Millisecond)
			}
			return nil
		}
		r.store.mu.Unlock()
		r.propose(ops...)
		for _, id := range ids {
			r.want(id, "assigned@a:400")
		}
		if len(r.store.refused) > 0 {
			t.Errorf("refused commands = %v, want none", r.store.refused)
		}
	})
}
