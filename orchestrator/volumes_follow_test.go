package orchestrator_test

import (
	"strings"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// writes and reads give a new service a mount.
func writes(source string) func(*api.Service) {
	return func(s *api.Service) { storetest.Mount(s, source).FollowsData = true }
}

func reads(source string) func(*api.Service) {
	return func(s *api.Service) {
		writes(source)(s)
		s.Spec.Task.Mounts[len(s.Spec.Task.Mounts)-1].ReadOnly = true
	}
}

func onHost(name string) func(*api.Service) {
	return func(s *api.Service) { s.Spec.Task.Constraints = []string{"node.hostname==" + name} }
}

// runsOn checks the nodes of the service's tasks, and starts those tasks.
func (b *bed) runsOn(service, hosts string) {
	b.t.Helper()
	b.wantHosts(service, hosts)
	b.runAll(service)
}

func (b *bed) restoreOn(n *api.Node) {
	b.apply(b.holdStep(api.HoldVolume_TAKE, n))
	b.apply(b.holdStep(api.HoldVolume_FINISH, n))
}

func (b *bed) acceptData(service string) {
	b.apply(&api.Operation{Of: &api.Operation_DecideVolumes{
		DecideVolumes: &api.DecideVolumes{ServiceId: service, AcceptedEmpty: []string{"data"}}}})
}

func (b *bed) wantOwner(n *api.Node, service string) {
	b.t.Helper()
	if v := b.s.View().Volume(n.Id, "data"); v == nil || v.ServiceName != service {
		b.t.Fatalf("the volume on %s = %v, want one of %q", n.Hostname, v, service)
	}
}

func TestAReaderStaysWithItsWriter(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	b.waitForLostVolumes("default")
	reader, db := b.service("backup", 2, reads("data")), b.service("db", 1, writes("data"))
	b.wantHosts(db, "a")
	b.wantHosts(reader, "- -")
	b.runAll(db)
	b.runsOn(reader, "a a")

	b.apply(b.holdStep(api.HoldVolume_TAKE, nodes["a"]), b.holdStep(api.HoldVolume_TAKE, nodes["c"]))
	b.wantHosts(reader, "- -")
	b.endAll()
	b.apply(b.finishMove(nodes["a"], nodes["c"]))
	b.runsOn(reader, "c c")
	b.runsOn(db, "c")

	b.evict(nodes["c"].Id)
	b.wantHosts(reader, "- -")
	b.wantLosses(reader, "")
	b.restoreOn(nodes["b"])
	b.runsOn(db, "b")
	b.runsOn(reader, "b b")
	b.wantOwner(nodes["b"], "db")

	// The reader's next tasks leave the volume free for the next writer.
	b.apply(store.Delete(b.s.View().Service(db)))
	b.changeService(reader, func(s *api.Service) { s.Spec.Replicas = 3 })
	b.runsOn(reader, "b b b")
	b.wantHosts(b.service("next", 1, writes("data")), "b")
	b.wantOwner(nodes["b"], "next")
}

func TestAReaderThatComesFirst(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	reader := b.service("web", 2, reads("data"), func(s *api.Service) { s.Spec.Labels = map[string]string{api.StackLabel: "shop"} })
	b.settle()
	b.want(reader, "1:pending 2:pending")
	b.later()
	b.runsOn(reader, "a b")
	b.runsOn(b.service("app", 1, writes("data")), "a")
	b.wantOwner(nodes["a"], "app")
	b.later()
	b.endAll()
	b.wantHosts(reader, "a a")
}

// A service that only reads a volume is placed with the volume's data, here on node a. Writers and
// older services are not, and placement limits still apply.
func TestWhoFollows(t *testing.T) {
	type changes = []func(*api.Service)
	for name, c := range map[string]struct {
		replicas uint64
		changes  changes
		want     string
	}{
		"a reader":          {1, changes{reads("data-1")}, "a"},
		"a template":        {2, changes{reads("data-{{.Task.Slot}}")}, "a b"},
		"an older service":  {1, changes{reads("data-1"), func(s *api.Service) { s.FollowsData = false }}, "b"},
		"a second writer":   {1, changes{writes("data-1")}, "b"},
		"both mounts":       {1, changes{reads("data-1"), writes("data-1")}, "b"},
		"a writer of wal":   {1, changes{reads("data-1"), writes("wal")}, "b"},
		"a cache each":      {2, changes{reads("data-1"), writes("cache")}, "a b"},
		"another node only": {1, changes{reads("data-1"), onHost("c")}, "c"},
		"one on each node": {2, changes{reads("data-1"),
			func(s *api.Service) { s.Spec.Placement = &api.Placement{ReplicasMaxPerNode: 1} }}, "a b"},
	} {
		t.Run(name, func(t *testing.T) {
			b, _ := volumeBed(t, "a", "b", "c")
			b.runsOn(b.service("db", 1, writes("data-1"), writes("wal")), "a")
			b.wantHosts(b.service("other", c.replicas, c.changes...), c.want)
		})
	}
}

func TestServicesThatReadEachOther(t *testing.T) {
	b, _ := volumeBed(t, "a", "b")
	one, two := b.service("one", 1, writes("left"), reads("right")), b.service("two", 1, writes("right"), reads("left"))
	b.runsOn(one, "a")
	b.runsOn(two, "a")
}

func TestEveryWaitForDataHasAWayOut(t *testing.T) {
	for reason, begin := range map[string]func(*bed, *api.Node) string{
		"`wardenctl volume move --node a --to b data`": func(b *bed, a *api.Node) string {
			b.waitForLostVolumes("default")
			b.restoreOn(a)
			return b.service("db", 1, writes("data"), onHost("b"))
		},
		"until service db has started": func(b *bed, _ *api.Node) string {
			b.service("db", 1, writes("data"), onHost("none"))
			return b.service("backup", 1, reads("data"), onHost("b"))
		},
		"`wardenctl volume move --node b --to a uploads`": func(b *bed, _ *api.Node) string {
			b.runsOn(b.service("db", 1, writes("data"), onHost("a")), "a")
			b.runsOn(b.service("web", 1, writes("uploads")), "b")
			return b.service("backup", 1, reads("uploads"), reads("data"))
		},
		"its other volumes are on node b": func(b *bed, _ *api.Node) string {
			b.runsOn(b.service("db", 1, writes("data")), "a")
			b.runsOn(b.service("web", 1, writes("uploads")), "b")
			return b.service("backup", 1, reads("uploads"), reads("data"))
		},
	} {
		b, nodes := volumeBed(t, "a", "b")
		id := begin(b, nodes["a"])
		b.wantReason(id, reason)
		b.acceptData(id)
		b.wantHosts(id, "b")
	}
}

// Only a new service in a zone that waits does so, and only in the slots that get no data.
func TestWhoWaitsForOwnerlessData(t *testing.T) {
	for _, c := range []struct {
		waits, isNew bool
		want         string
	}{{true, true, "b -"}, {true, false, "b c"}, {false, true, "b c"}} {
		b, nodes := volumeBed(t, "a", "b", "c")
		if c.waits {
			b.waitForLostVolumes("default")
		}
		b.restoreOn(nodes["a"])
		b.restoreOn(nodes["b"])
		b.wantHosts(b.service("db", 2, mountsData, func(s *api.Service) {
			s.FollowsData, s.Spec.Task.Constraints = c.isNew, []string{"node.hostname!=a"}
		}), c.want)
	}
}

func TestAnEnginesVolumePlacesNothing(t *testing.T) {
	b, _ := volumeBed(t, "a")
	b.node("z", b.token, func(n *api.Node) {
		n.Id, n.Description.EngineVolumes = strings.Repeat("z", len(n.Id)), []string{"data"}
	})
	b.waitForLostVolumes("default")
	b.wantHosts(b.service("db", 1, writes("data")), "a")
}

// wantReason checks why the service's only task waits.
func (b *bed) wantReason(service, want string) {
	b.t.Helper()
	if b.wantHosts(service, "-"); !strings.Contains(b.wanted(service)[0].Status.Message, want) {
		b.t.Fatalf("the task waits because %q, want %q", b.wanted(service)[0].Status.Message, want)
	}
}

// A writer may be unable to run, or to become healthy, without its reader.
func TestAReaderDoesNotWaitForAHealthyWriter(t *testing.T) {
	for _, state := range []api.TaskState{api.TaskState_TASK_STARTING, api.TaskState_TASK_FAILED} {
		b, _ := volumeBed(t, "a", "b")
		app, db := b.service("app", 1, writes("data")), b.service("db", 1, reads("data"))
		b.wantHosts(db, "-")
		b.report(b.wanted(app)[0], state)
		b.wantHosts(db, "a")
	}
}

// leaveUnwritten starts a reader on a, which then joins its writer on b.
func (b *bed) leaveUnwritten() (reader, db string) {
	reader = b.service("backup", 1, reads("data"))
	b.runsOn(reader, "a")
	db = b.service("db", 1, writes("data"), onHost("b"))
	b.runsOn(db, "b")
	b.changeService(db, func(s *api.Service) { s.Spec.Task.Constraints = nil })
	b.later()
	b.endAll()
	b.runsOn(db, "b")
	b.runsOn(reader, "b")
	return reader, db
}

func TestAnUnwrittenVolumeIsNoSubstituteForLostData(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	b.waitForLostVolumes("default")
	reader, _ := b.leaveUnwritten()
	b.evict(nodes["b"].Id)
	b.wantReason(reader, "until service db has started")

	b, nodes = volumeBed(t, "a", "b")
	_, db := b.leaveUnwritten()
	b.evict(nodes["b"].Id)
	if b.wantHosts(db, "a"); !b.s.View().Service(db).LostVolumes[0].Empty {
		t.Error("the loss does not say that the new volume is empty")
	}
}

func TestTheHintAfterADrainKnowsWhatAMoveReplaces(t *testing.T) {
	const move = "move the data with `wardenctl volume move --node b --to a data`"
	for copyOnA, want := range map[string]string{"unwritten": move, "moved": move, "restored": "Node a could take the task, but has another"} {
		b, nodes := volumeBed(t, "a", "b")
		var db string
		switch copyOnA {
		case "unwritten":
			_, db = b.leaveUnwritten()
		case "restored":
			_, db = b.leaveUnwritten()
			b.restoreOn(nodes["a"])
		case "moved":
			b.restoreOn(nodes["a"])
			b.apply(b.holdStep(api.HoldVolume_TAKE, nodes["a"]), b.holdStep(api.HoldVolume_TAKE, nodes["b"]))
			b.apply(b.finishMove(nodes["a"], nodes["b"]))
			db = b.service("db", 1, writes("data"))
			b.runsOn(db, "b")
		}
		b.changeNode(nodes["b"].Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
		b.later()
		b.endAll()
		b.wantReason(db, want)
	}
}

func TestTheHintForALostNodeUsesTheRestoredBackup(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	db := b.service("db", 1, writes("data"))
	b.runsOn(db, "a")
	b.restoreOn(nodes["b"])
	b.live[nodes["a"].Id] = api.Liveness_LIVENESS_DOWN
	b.changeNode(nodes["a"].Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
	b.later()
	b.endAll()
	b.wantReason(db, "`wardenctl volume confirm --node b --for")
}
