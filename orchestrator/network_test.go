package orchestrator_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
	"warden/scheduler"
	"warden/store"
	"warden/store/storetest"
)

// ready marks the running tasks of the service as taking connections or not.
func (b *bed) ready(service string, ready bool) {
	b.t.Helper()
	for _, t := range b.s.View().TasksByService(service) {
		if t.Status.State == api.TaskState_TASK_RUNNING {
			r := storetest.Report(t, api.TaskState_TASK_RUNNING)
			r.GetReportTask().Status.Ready = ready
			b.apply(r)
		}
	}
}

func own(s *api.Service) { storetest.Attach(s) }

// A task with its own network is placed only on a node that can connect it. Until then, its status
// gives the network as the reason for waiting.
func TestPlaceOnConnectedNodes(t *testing.T) {
	b := newBed(t)
	n := b.node("w1", b.token)
	id := b.service("web", 1, own)
	b.reconcile()
	b.schedule()
	task := b.s.View().TasksByService(id)[0]
	if task.NodeId != "" || task.Status.ReasonClass != scheduler.ClassNetwork {
		t.Fatalf("without a connected node the task is %v, want it to wait for one", task.Status)
	}
	b.apply(storetest.Connect(n, storetest.Hash()))
	b.schedule()
	if task = b.s.View().TasksByService(id)[0]; task.NodeId != n.Id || task.Address == "" {
		t.Errorf("the task is on %q with address %q", task.NodeId, task.Address)
	}
}

// A zone that forbids the host network gets no new tasks that use the host network.
func TestForbiddenHostNetwork(t *testing.T) {
	b := newBed(t)
	b.node("w1", b.token)
	id := b.service("web", 1)
	zone := api.Clone(b.s.View().Zone("default"))
	zone.HostNetworkForbidden = true
	b.apply(store.Put(zone, 1))
	b.reconcile()
	b.schedule()
	if task := b.s.View().TasksByService(id)[0]; task.NodeId != "" || task.Status.ReasonClass != scheduler.ClassNetwork {
		t.Errorf("the task is on %q: %v", task.NodeId, task.Status)
	}
}

// If a zone's policy forbids a service, the running task stays. The status of a new task names the
// command that would allow it.
func TestForbiddenTasks(t *testing.T) {
	b := newBed(t)
	b.node("w1", b.token)
	id := b.service("web", 1)
	b.reconcile()
	b.schedule()
	b.runAll(id)
	zone := api.Clone(b.s.View().Zone("default"))
	zone.TaskPolicy = &api.TaskPolicy{Images: []string{"docker.io/library/nginx"}}
	scaled := api.Clone(b.s.View().Service(id))
	scaled.Spec.Replicas = 2
	b.apply(store.Put(scaled, scaled.Meta.Version))
	b.apply(store.Put(zone, 1))
	b.reconcile()
	b.schedule()
	for _, task := range b.s.View().TasksByService(id) {
		switch {
		case task.Slot == 1 && (task.NodeId == "" || task.DesiredState != api.TaskState_TASK_RUNNING):
			t.Errorf("the running task was told to stop: %v", task)
		case task.Slot == 2 && (task.NodeId != "" || task.Status.ReasonClass != scheduler.ClassZone || !strings.Contains(task.Status.Message+task.Status.Error, "--image-add host default")):
			t.Errorf("the new task is on %q: %v", task.NodeId, task.Status)
		}
	}
}

// If the zone has since forbidden a service, a new version of a secret replaces no task, because
// the successor could not start. The update pauses, and can resume once the zone allows the service
// again.
func TestForbiddenUpdatePauses(t *testing.T) {
	for what, narrow := range map[string]func(*api.Zone){
		"--image-add host": func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{Images: []string{"docker.io/library/nginx"}} },
		"the host network": func(z *api.Zone) { z.HostNetworkForbidden = true },
	} {
		b := newBed(t)
		db := storetest.Secret("db")
		b.apply(store.Put(db, 0), store.Put(storetest.SecretVersion(db, 1), 0))
		web := three(b, func(s *api.Service) {
			ref := storetest.Reference(db)
			ref.Version = 0
			s.Spec.Task.Secrets = []*api.SecretReference{ref}
		})
		zone := func(change func(*api.Zone)) {
			z := api.Clone(b.s.View().Zone("default"))
			change(z)
			b.apply(store.Put(z, z.Meta.Version))
		}
		zone(narrow)
		next := api.Clone(b.s.View().Secret(db.Id))
		next.CurrentVersion++
		b.apply(store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(db, next.CurrentVersion), 0))
		b.settle()
		b.steady()
		b.wantRolled(web, "running running running")
		if s := b.status(web); s.State != api.UpdateState_UPDATE_PAUSED || !strings.Contains(s.Message, what) {
			t.Errorf("the update is %v, want it paused because of %s", s, what)
		}
		zone(func(z *api.Zone) { z.TaskPolicy, z.HostNetworkForbidden = nil, false })
		b.changeService(web, func(s *api.Service) { s.UpdateStatus = nil })
		b.settle()
		b.wantRolled(web, "stopping>pending* running running")
	}
}

// Tasks with the same host port get different nodes, whether they belong to one service or to two.
func TestHostPortsApart(t *testing.T) {
	b := newBed(t)
	for _, name := range []string{"w1", "w2", "w3"} {
		b.apply(storetest.Connect(b.node(name, b.token), storetest.Hash()))
	}
	publish := func(s *api.Service) {
		own(s)
		p := storetest.Port(80, 80)
		p.Mode = api.PublishMode_PUBLISH_HOST
		s.Spec.Ports = []*api.PortConfig{p}
	}
	one, two := b.service("one", 2, publish), b.service("two", 2, publish)
	b.reconcile()
	b.schedule()
	nodes, waits := map[string]bool{}, 0
	for _, task := range append(b.s.View().TasksByService(one), b.s.View().TasksByService(two)...) {
		switch {
		case task.NodeId == "" && task.Status.ReasonClass == scheduler.ClassPort:
			waits++
		case nodes[task.NodeId]:
			t.Errorf("two tasks with port 80 are on node %s", task.NodeId)
		default:
			nodes[task.NodeId] = true
		}
	}
	if len(nodes) != 3 || waits != 1 {
		t.Errorf("%d nodes have a task and %d tasks wait, want 3 and 1", len(nodes), waits)
	}
}

// If a service gains a host port, its tasks that share a node are moved apart. Between two
// services, the one that had the port first keeps it.
func TestHostPortComesLater(t *testing.T) {
	b := newBed(t)
	publish := func(s *api.Service) {
		p := storetest.Port(80, 80)
		p.Mode = api.PublishMode_PUBLISH_HOST
		s.Spec.Ports = []*api.PortConfig{p}
	}
	// where lists each wanted task with its node, or with the class of its reason for waiting.
	where := func(services ...string) (all []string) {
		for _, id := range services {
			for _, task := range b.s.View().TasksByService(id) {
				switch {
				case task.DesiredState != api.TaskState_TASK_RUNNING:
				case task.NodeId == "":
					all = append(all, task.Name()+" "+task.Status.ReasonClass)
				default:
					all = append(all, task.Name()+"@"+b.s.View().Node(task.NodeId).Hostname)
				}
			}
		}
		slices.Sort(all)
		return all
	}
	step := func(services ...string) {
		b.reconcile()
		b.schedule()
		for _, id := range services {
			for _, task := range b.s.View().TasksByService(id) {
				if task.Status.State == api.TaskState_TASK_ASSIGNED {
					b.apply(storetest.Report(task, api.TaskState_TASK_RUNNING))
				}
			}
			b.stopAll(id)
		}
		b.reconcile()
		b.schedule()
	}
	b.apply(storetest.Connect(b.node("w1", b.token), storetest.Hash()))
	one, two := b.service("one", 2, own), b.service("two", 1, own)
	step(one, two)
	b.changeService(one, publish)
	step(one, two)
	if got, want := where(one, two), []string{"one.1@w1", "one.2 port", "two.1@w1"}; !slices.Equal(got, want) {
		t.Fatalf("with port 80 of the node, the tasks are %q, want %q", got, want)
	}
	b.changeService(two, publish)
	step(one, two)
	if got, want := where(one, two), []string{"one.1@w1", "one.2 port", "two.1 port"}; !slices.Equal(got, want) {
		t.Fatalf("once another service wants it too, the tasks are %q, want %q", got, want)
	}
	for _, name := range []string{"w2", "w3"} {
		b.apply(storetest.Connect(b.node(name, b.token), storetest.Hash()))
	}
	step(one, two)
	if got := where(one, two); len(got) != 3 || got[0] != "one.1@w1" || strings.Contains(strings.Join(got, " "), "port") {
		t.Errorf("with two more nodes, the tasks are %q", got)
	}
}

// If constraints bind a task to a node that cannot connect it, the task's status suggests a command
// that fixes this.
func TestBoundToUnconnectedNode(t *testing.T) {
	b := newBed(t)
	b.node("w1", b.token)
	b.apply(storetest.Connect(b.node("w2", b.token), storetest.Hash()))
	bound := func(s *api.Service) {
		own(s)
		s.Spec.Task.Constraints = []string{"node.hostname==w1"}
	}
	bare := b.service("bare", 1, bound)
	web := b.service("web", 1, bound, func(s *api.Service) { s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 80)} })
	b.reconcile()
	b.schedule()
	for id, want := range map[string]string{bare: "wardenctl service update --network-add host bare`", web: "wardenctl service update --constraint-rm 'node.hostname==w1' web`"} {
		if s := b.s.View().TasksByService(id)[0].Status; s.ReasonClass != scheduler.ClassNetwork || !strings.Contains(s.Message, want) {
			t.Errorf("the task waits because of %q, want a word of `%s", s.Message, want)
		}
	}
}

// A rollout continues only while all other tasks take connections, including the old ones.
func TestRollWaitsForReady(t *testing.T) {
	b := newBed(t)
	for _, name := range []string{"w1", "w2"} {
		b.apply(storetest.Connect(b.node(name, b.token), storetest.Hash()))
	}
	id := b.service("web", 2, own)
	run := func() {
		b.now = b.now.Add(time.Minute)
		b.reconcile()
		b.stopAll(id)
		b.schedule()
		for _, task := range b.s.View().TasksByService(id) {
			if task.Status.State == api.TaskState_TASK_ASSIGNED {
				b.apply(storetest.Report(task, api.TaskState_TASK_RUNNING))
			}
		}
	}
	serving := func() (n int) {
		for _, task := range b.s.View().TasksByService(id) {
			if task.DesiredState == api.TaskState_TASK_RUNNING && task.Serves() {
				n++
			}
		}
		return n
	}
	run()
	b.ready(id, true)
	b.update(id)
	for range 3 { // the first new task runs, and is not ready
		run()
		if n := serving(); n != 1 {
			t.Fatalf("%d tasks take connections while the new one does not, want 1", n)
		}
	}
	if b.status(id).State != api.UpdateState_UPDATE_UPDATING {
		t.Errorf("the update is %v", b.status(id))
	}
	b.ready(id, true)
	run()
	b.ready(id, true)
	run()
	if n := serving(); n != 2 || b.status(id).State != api.UpdateState_UPDATE_COMPLETED {
		t.Errorf("%d tasks take connections at the end, and the update is %v", n, b.status(id))
	}
}

// Changing the ports or the endpoint mode of a service replaces no task.
func TestEndpointReplacesNothing(t *testing.T) {
	b := newBed(t)
	b.apply(storetest.Connect(b.node("w1", b.token), storetest.Hash()))
	id := b.service("web", 1, own)
	b.reconcile()
	b.schedule()
	before := b.s.View().TasksByService(id)[0].Id
	b.changeService(id, func(s *api.Service) { s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 80)} })
	b.changeService(id, func(s *api.Service) { s.Spec.Ports, s.Spec.EndpointMode = nil, api.EndpointMode_ENDPOINT_MODE_DNSRR })
	b.reconcile()
	if tasks := b.s.View().TasksByService(id); len(tasks) != 1 || tasks[0].Id != before {
		t.Errorf("tasks after a change of ports and endpoint mode: %v", tasks)
	}
}

// Tasks that find no free address say how to add addresses to the cluster, and are placed as soon
// as addresses are added.
func TestRunSaysHowToGetAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		pool := func(prefixes ...string) {
			c := api.Clone(r.store.View().Cluster())
			c.AddressPools, c.AddressMaskLength = prefixes, 29
			r.propose(store.Put(c, c.Meta.Version))
		}
		pool("192.168.7.0/29")
		a := r.node("a")
		r.propose(storetest.Connect(r.store.View().Node(a), storetest.Hash()))
		// Only six tasks get an address, because the node takes one and no address may end in 0.
		web := r.service("web", 8, own)
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		r.want(web, "assigned@a:6 pending:2")
		said := 0
		for _, task := range r.store.View().TasksByService(web) {
			if strings.Contains(task.Status.Message, "--addr-pool-add") {
				said++
			}
		}
		if said == 0 {
			t.Errorf("no task says how the cluster gets addresses: %v", r.store.View().TasksByService(web))
		}
		pool("192.168.7.0/29", "192.168.9.0/24")
		synctest.Wait() // the tasks are placed without any time passing
		r.want(web, "assigned@a:8")
	})
}

// A node whose network has trouble gets no new task. Its old task must serve until then, also if
// the trouble begins after the update has created the successor.
func TestGlobalUpdateWaitsForTheNetwork(t *testing.T) {
	for name, order := range map[string]api.UpdateOrder{
		"trouble before the update": api.UpdateOrder_UPDATE_ORDER_STOP_FIRST,
		"trouble during the update": api.UpdateOrder_UPDATE_ORDER_START_FIRST,
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			nodes := []*api.Node{b.node("a", b.token), b.node("b", b.token)}
			connect := func(works bool) {
				for _, n := range nodes {
					if works {
						b.apply(storetest.Connect(n, storetest.Hash()))
					} else {
						b.apply(storetest.Connect(n))
					}
				}
			}
			connect(true)
			web := b.service("web", 0, own, mode(api.ServiceMode_SERVICE_MODE_GLOBAL, func(s *api.ServiceSpec) {
				s.Update = &api.UpdatePolicy{Parallelism: 1, Order: order}
			}))
			b.settle()
			b.runAll(web)
			b.ready(web, true)
			old := b.wanted(web)
			kept := func() (n int) {
				for _, task := range old {
					if b.s.View().Task(task.Id).GetDesiredState() == api.TaskState_TASK_RUNNING {
						n++
					}
				}
				return n
			}

			b.update(web)
			if order == api.UpdateOrder_UPDATE_ORDER_START_FIRST {
				b.reconcile()
			}
			connect(false)
			b.settle()
			b.now = b.now.Add(time.Minute)
			b.settle()
			if kept() != 2 || !b.status(web).GetState().Ongoing() {
				t.Fatalf("during the trouble, the tasks are %s, and the update is %v; want both old tasks", b.picture(web), b.status(web))
			}

			connect(true)
			for range 6 {
				b.settle()
				b.stopAll(web)
				b.runAll(web)
				b.ready(web, true)
				b.now = b.now.Add(time.Minute)
			}
			if kept() != 0 || len(b.wanted(web)) != 2 || b.status(web).GetState() != api.UpdateState_UPDATE_COMPLETED {
				t.Errorf("after the trouble, the tasks are %s, and the update is %v", b.picture(web), b.status(web))
			}
		})
	}
}
