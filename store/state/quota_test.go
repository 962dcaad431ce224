package state_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
	"warden/store"
	"warden/store/storetest"
)

// team is a world with the zone team, which has one node and the deployer dan.
type team struct {
	estate
	t   *testing.T
	dan *invitee
}

type limits = map[string]int64

func newTeam(t *testing.T, l limits) team {
	w := team{estate: estate{world: newWorld(t)}, t: t}
	w.ok(store.Put(storetest.Zone("team"), 0))
	w.join("t1")
	w.limit(l)
	w.dan = w.login("dan", grantOf("deployer", "team"))
	return w
}

func (w team) join(name string) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Zone = "team"
	w.ok(store.Put(token, 0))
	wantOutcome(w.t, "a join", w.admin(storetest.Join(storetest.Node(name, token))...), "", "")
}

func (w team) limit(l limits) {
	w.ok(put(w.s.View().Zone("team"), func(z *api.Zone) { z.Quotas = l }))
}

func (w team) admin(operations ...*api.Operation) *api.Result {
	return w.command(store.Command(&api.Actor{Kind: "uid", Name: "0"}, operations...))
}

func (w team) fits(operations ...*api.Operation) {
	w.t.Helper()
	wantOutcome(w.t, "the change", w.dan.commit(operations...), "", "")
	storetest.CheckQuotaUse(w.t, w.s.View())
}

func (w team) exceeds(text string, operations ...*api.Operation) {
	w.t.Helper()
	wantOutcome(w.t, "the change", w.dan.commit(operations...), warden.CodeTooLarge, text)
	w.wantRefused("quota")
	storetest.CheckQuotaUse(w.t, w.s.View())
}

// wantRefused requires that the last command has left one record, which names the bound.
func (w *world) wantRefused(bound string) {
	w.t.Helper()
	if r := audited(w.t, w.s); len(r) != 1 || r[0].Code == "" || fmt.Sprint(r[0].Objects[0].Field("refused")) != "["+bound+"]" {
		w.t.Fatalf("the records = %s, want one with refused=%s", w.s.Audited(), bound)
	}
}

func (w team) uses(r quota.Resource, want int64) {
	w.t.Helper()
	if got := w.used(r); got != want {
		w.t.Fatalf("the use of %s = %d, want %d", r, got, want)
	}
}

func (w team) used(r quota.Resource) int64 { return w.s.View().Quotas("team")[r].Used }

func (w team) create(name string, change func(*api.ServiceSpec)) *api.Operation {
	s := storetest.Service(name, "team")
	change(s.Spec)
	return store.Put(s, 0)
}

func (w team) update(name string, change func(*api.ServiceSpec)) *api.Operation {
	return put(w.service(name), func(s *api.Service) { change(s.Spec) })
}

func (w team) settle(name string) {
	w.t.Helper()
	w.ok(storetest.Advance(w.service(name), completed))
	storetest.CheckQuotaUse(w.t, w.s.View())
}

func sized(replicas uint64, cpus int64) func(*api.ServiceSpec) {
	return func(s *api.ServiceSpec) { s.Replicas, s.Task.Resources.ReserveNanoCpus = replicas, cpus }
}

func padded(kib int) func(*api.ServiceSpec) {
	return func(s *api.ServiceSpec) {
		s.Task.Env = nil
		for i := range kib {
			s.Task.Env = append(s.Task.Env, fmt.Sprintf("V%03d=%s", i, strings.Repeat("x", 1016)))
		}
	}
}

// withValue returns the operations that give the secret of the zone team a value of so many KiB.
func (w team) withValue(name string, kib int) ops {
	s := storetest.Secret(name, "team")
	if old := w.secret(name); old != nil {
		s = api.Clone(old)
		s.CurrentVersion++
	}
	v := storetest.SecretVersion(s, s.CurrentVersion)
	v.Ciphertext = bytes.Repeat([]byte("c"), kib<<10-1)
	return ops{store.Put(s, s.Meta.GetVersion()), store.Put(v, 0)}
}

func TestWhatAServiceCounts(t *testing.T) {
	type use = map[quota.Resource]int64
	for name, c := range map[string]struct {
		spec func(*api.ServiceSpec)
		want use
	}{
		"replicas": {sized(3, 5e8), use{quota.Services: 1, quota.Tasks: 3, quota.CPUs: 15e8, quota.Stored: 2 << 10}},
		"a limit alone": {func(s *api.ServiceSpec) { s.Replicas, s.Task.Resources.LimitMemoryBytes = 2, 1<<30 },
			use{quota.Memory: 2 << 30}},
		"global": {func(s *api.ServiceSpec) { sized(0, 1e9)(s); s.Mode = api.ServiceMode_SERVICE_MODE_GLOBAL },
			use{quota.Tasks: 2, quota.CPUs: 2e9}},
		"job": {func(s *api.ServiceSpec) {
			sized(10, 1e9)(s)
			s.Mode, s.MaxConcurrent, s.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, 2, api.RestartCondition_RESTART_NONE
		}, use{quota.Tasks: 10, quota.CPUs: 2e9}},
		"stopped container": {func(s *api.ServiceSpec) { sized(1, 1e9)(s); s.Run = &api.Run{Stopped: true} },
			use{quota.Services: 1, quota.Tasks: 0, quota.CPUs: 0}},
		"ports": {func(s *api.ServiceSpec) {
			storetest.Attach(&api.Service{Spec: s})
			s.Replicas, s.Ports = 4, []*api.PortConfig{storetest.Port(80, 0), storetest.Port(81, 81)}
		}, use{quota.Ports: 2, quota.Addresses: 4}},
		"a large spec":    {func(s *api.ServiceSpec) { padded(20)(s); s.Replicas = 100 }, use{quota.Stored: (2*21 + 100*5) << 10}},
		"a sum too large": {sized(warden.ReplicasMax, 1<<48), use{quota.CPUs: quota.LimitMax + 1}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTeam(t, nil)
			w.join("t2")
			w.fits(w.create("s", c.spec))
			for r, want := range c.want {
				w.uses(r, want)
			}
			w.fits(remove(w.service("s")))
			for r := range quota.Names {
				w.uses(quota.Resource(r), 0)
			}
		})
	}
}

func TestAZoneOverItsQuotaKeepsWorking(t *testing.T) {
	w := newTeam(t, limits{"tasks": 5, "services": 2})
	w.fits(w.create("a", sized(4, 0)))
	w.exceeds("the quota tasks=5 of zone team is exceeded: the use is 4, and the change needs 2 more", w.create("b", sized(2, 0)))
	w.fits(w.create("agent", func(s *api.ServiceSpec) { s.Replicas, s.Mode = 0, api.ServiceMode_SERVICE_MODE_GLOBAL }))
	w.exceeds("services=2", w.create("c", sized(0, 0)))
	wantOutcome(t, "an admin's service", w.admin(w.create("c", sized(0, 0))), warden.CodeTooLarge, "services=2")
	wantOutcome(t, "a move into the zone", w.admin(put(w.service("web"), func(s *api.Service) { s.Spec.Task.Zone = "team" })),
		warden.CodeTooLarge, "of zone team")
	w.join("t2")
	w.uses(quota.Tasks, 6)

	w.limit(limits{"tasks": 0, "services": 0, "stored": 0, "cpus": 0})
	w.s = restored(t, w.s)
	w.settle("a")
	w.fits(w.update("a", func(s *api.ServiceSpec) { padded(8)(s); s.Task.Force++ }))
	w.ok(store.Put(storetest.Task(w.service("a"), 1), 0))
	w.settle("a")
	w.fits(w.update("a", func(s *api.ServiceSpec) { padded(0)(s); s.Task.Force++ }))
	w.fits(rollBackOf(w.service("a")))
	w.fits(w.update("a", sized(3, 0)))
	w.exceeds("tasks=0", w.update("a", sized(4, 0)))
	wantOutcome(t, "an eviction", w.admin(evictionOf(w.node("t2"))...), "", "")
	w.uses(quota.Tasks, 4)
}

func TestAQuotaForCPUsNeedsReservations(t *testing.T) {
	w := newTeam(t, nil)
	w.fits(w.create("old", sized(2, 0)))
	w.limit(limits{"cpus": 4e9})
	w.exceeds("--reserve-cpu", w.create("new", sized(1, 0)))
	w.exceeds("--reserve-cpu", w.update("old", sized(3, 0)))
	w.fits(w.update("old", func(s *api.ServiceSpec) { s.Task.Force++ }))
	w.settle("old")
	w.fits(w.update("old", sized(4, 1e9)))
	w.exceeds("cpus=4", w.create("new", sized(1, 1)))
}

func TestAPreviousSpecIsNoWayAroundAQuota(t *testing.T) {
	w := newTeam(t, limits{"cpus": 4e9})
	w.fits(w.create("a", sized(1, 4e9)))
	w.settle("a")
	w.fits(w.update("a", sized(1, 1e6)))
	// The update can still pause or roll back, and then tasks start with the previous spec.
	w.exceeds("cpus=4", w.update("a", sized(1000, 1e6)))
	w.settle("a")
	w.uses(quota.CPUs, 1e6)
	w.fits(w.update("a", sized(1000, 1e6)))
	w.exceeds("twice the quota", rollBackOf(w.service("a")))

	// A rollback fits even if others have taken all that the update has freed.
	w.fits(w.update("a", sized(1, 1e6)), w.create("b", sized(1, 4e9-1e6)))
	w.fits(rollBackOf(w.service("a")))
	w.uses(quota.CPUs, 8e9-1e6)

	w.fits(w.create("large", func(s *api.ServiceSpec) { padded(100)(s); s.Replicas = 0 }))
	w.settle("large")
	before := w.used(quota.Stored)
	w.fits(w.update("large", padded(0)))
	w.settle("large")
	w.uses(quota.Stored, before-100<<10)
}

func TestRotationsAndUpdatesHaveBoundedRoom(t *testing.T) {
	w := newTeam(t, limits{"stored": 100 << 10})
	w.fits(w.withValue("small", 1)...)
	w.fits(w.withValue("large", 90)...)
	w.fits(w.create("s", padded(0)))
	w.exceeds("stored=100KiB", w.withValue("third", 10)...)
	w.fits(w.withValue("large", 100)...) // in the reserve
	w.exceeds("twice the quota", w.withValue("large", 101)...)
	w.fits(w.withValue("large", 100)...)
	w.fits(w.withValue("large", 100)...)
	w.exceeds("twice the quota", w.withValue("large", 100)...)
	renewal := store.Command(store.System("renewal", ""), w.withValue("large", 100)...)
	wantOutcome(t, "a maker's fifth version", w.command(renewal), warden.CodeTooLarge, "twice the quota")
	wantOutcome(t, "an admin's rotation", w.admin(w.withValue("large", 500)...), "", "")

	w.fits(w.withValue("small", 31)...)
	w.exceeds("twice the quota", w.withValue("small", 32)...)
	w.fits(w.update("s", padded(15)))
	w.exceeds("twice the quota", w.update("s", padded(17)))
	volume := w.newVolume("t1", "data")
	w.exceeds("stored=100KiB", store.Put(volume, 0))
	w.fits(remove(w.secret("large")))
	w.fits(store.Put(volume, 0))
}

func TestSharedObjectsCountForEachZone(t *testing.T) {
	w := newTeam(t, limits{"addresses": 300, "stored": 8 << 10})
	subnet := func(name, prefix string, zones ...string) *api.Operation {
		n := storetest.Network(name, zones...)
		n.Subnet = prefix
		return store.Put(n, 0)
	}
	w.exceeds("the use is 0, and the change needs 65536 more", subnet("wide", "10.200.0.0/16", "team"))
	w.fits(store.Put(storetest.Network("own", "team"), 0))
	w.ok(subnet("theirs", "10.201.0.0/24", "pci"))
	opened := put(w.s.View().NetworkByName("theirs"), func(n *api.Network) { n.Zones = []string{"pci", "team"} })
	wantOutcome(t, "opening a network to the zone", w.admin(opened), warden.CodeTooLarge, "the use is 64, and the change needs 256 more")

	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.DefaultQuotas = limits{"stored": 3 << 10} }))
	free := storetest.Secret("free")
	wantOutcome(t, "a secret without zones", w.admin(store.Put(free, 0), store.Put(storetest.SecretVersion(free, 1), 0)),
		warden.CodeTooLarge, "swarm update --default-quota stored=")
	wantOutcome(t, "giving a secret to the zone", w.admin(put(w.secret("open"), func(s *api.Secret) { s.Zones = []string{"team"} })), "", "")
	w.uses(quota.Stored, 4<<10)
	storetest.CheckQuotaUse(t, w.s.View())
}

func TestAHiddenZonesQuotaRefusesNothing(t *testing.T) {
	w := newTeam(t, nil)
	shared := storetest.Network("shared", "pci", "team")
	w.ok(store.Put(shared, 0), put(w.s.View().Zone("pci"), func(z *api.Zone) { z.Quotas = limits{"addresses": 64} }))
	for i := range 50 { // The network gets a second block.
		w.fits(store.Put(storetest.Attach(storetest.Service(fmt.Sprint("s", i), "team"), shared), 0))
	}
	w.uses(quota.Addresses, 2*64+2*50)
	if got := w.s.View().Narrow(w.dan.record()); got.Quotas("pci") != nil || got.Quotas("") != nil {
		t.Errorf("a deployer of another zone sees %v and %v", got.Quotas("pci"), got.Quotas(""))
	}
}

func TestQuotasWaitForTheirVersion(t *testing.T) {
	w := team{estate: estate{world: newWorldOf(t, warden.QuotasVersion-1)}, t: t}
	z := storetest.Zone("team")
	z.Quotas = limits{"tasks": 0, "unknown": -5}
	w.ok(store.Put(z, 0))
	wantOutcome(t, "a service", w.admin(w.create("a", sized(1, 0))), "", "")
	wantOutcome(t, "changing a quota", w.admin(put(w.s.View().Zone("team"), func(z *api.Zone) { z.Quotas = nil })), warden.CodeInvalid, "")
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = warden.QuotasVersion }))
	wantOutcome(t, "a service", w.admin(w.create("b", sized(1, 0))), warden.CodeTooLarge, "the use is 1")
	w.wantActions()
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = warden.AuditDetailsVersion }))
	w.admin(w.create("b", sized(1, 0)))
	w.wantRefused("quota")
	renewal := store.Command(store.System("renewal", ""), w.create("b", sized(1, 0)))
	wantOutcome(t, "a command that Warden repeats", w.command(renewal), warden.CodeTooLarge, "")
	w.wantActions()
	for _, bad := range []limits{{"task": 1}, {"tasks": -2}, {"memory": quota.LimitMax + 1}} {
		wantOutcome(t, fmt.Sprint(bad), w.admin(put(w.s.View().Zone("team"), func(z *api.Zone) { z.Quotas = bad })), warden.CodeInvalid, "quota")
	}
	w.limit(limits{"memory": quota.LimitMax})
}

func TestTasksOfEarlierSpecsCountWhileTheyCanRun(t *testing.T) {
	w := newTeam(t, nil)
	w.fits(w.create("a", sized(4, 1e9)))
	w.settle("a")
	w.fits(w.update("a", sized(4, 1e6)))
	steady := storetest.Advance(w.service("a"), api.UpdateState_UPDATE_UPDATING)
	steady.GetAdvanceUpdate().Steady = true
	w.ok(steady)
	w.fits(w.update("a", sized(4, 2e6))) // The first spec is not even the previous one.
	w.uses(quota.CPUs, 4e9)
	w.settle("a")
	w.uses(quota.CPUs, 8e6)

	// The rollback drops the previous spec, so only the peak changes at its end.
	w.fits(w.update("a", sized(4, 1e9)))
	w.fits(rollBackOf(w.service("a")))
	w.uses(quota.CPUs, 4e9)
	w.fits(w.update("a", sized(1, 2e6)))
	w.uses(quota.CPUs, 1e9)
	w.ok(storetest.Advance(w.service("a"), api.UpdateState_UPDATE_ROLLED_BACK))
	w.uses(quota.CPUs, 2e6)
	w.fits(remove(w.service("a")))

	w.fits(w.create("job", func(s *api.ServiceSpec) {
		sized(10, 1e9)(s)
		s.Mode, s.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_NONE
	}))
	w.fits(w.update("job", func(s *api.ServiceSpec) { s.MaxConcurrent = 1 }))
	w.uses(quota.CPUs, 10e9)
}

// No task proves the small spec, so the large one stays the target of a rollback.
func TestARotationDoesNotReviveALargerSpec(t *testing.T) {
	w := newTeam(t, limits{"cpus": 4e9})
	w.fits(w.withValue("pw", 1)...)
	w.fits(w.create("a", func(s *api.ServiceSpec) {
		sized(1, 4e9)(s)
		s.Task.Secrets = []*api.SecretReference{follows(w.secret("pw"))}
	}))
	w.settle("a")
	w.fits(w.update("a", sized(1, 1e6)))
	unproven := storetest.Advance(w.service("a"), completed)
	unproven.GetAdvanceUpdate().Steady = false
	w.ok(unproven)
	w.fits(w.update("a", sized(1000, 1e6)))
	w.fits(w.withValue("pw", 1)...)
	w.uses(quota.CPUs, 1e9)
}

func TestAFullZoneHoldsUpNoProtectedService(t *testing.T) {
	w := newTeam(t, limits{"tasks": 0, "cpus": 0})
	w.ok(w.changeZone("team", &api.UpdateZoneRequest{Protect: &api.ProtectedService{Name: "agent"}}))
	wantOutcome(t, "an admin's agent", w.admin(w.create("agent", sized(1, 0))), "", "")
	w.uses(quota.Tasks, 1)
}

func TestVolumesOfAFullZoneLoseLargeLabels(t *testing.T) {
	for limit, want := range map[int64]int{1 << 20: 2, 0: 0} {
		w := newTeam(t, nil)
		s := storetest.Mount(storetest.Service("db", "team"), "data")
		s.Spec.Task.Mounts[0].Labels = map[string]string{"a": strings.Repeat("x", 512), "b": strings.Repeat("x", 512)}
		w.fits(store.Put(s, 0))
		w.limit(limits{"stored": limit})
		node := w.node("t1")
		w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: node.Id, Description: w.node("w1").Description}}})
		task := storetest.Task(w.service("db"), 1)
		w.ok(store.Put(task, 0))
		w.ok(store.Put(storetest.Placed(task, node.Id), 1))
		if got := w.s.View().Volume(node.Id, "data"); got == nil || len(got.Labels) != want {
			t.Errorf("with stored=%d, the volume = %v, want %d labels", limit, got, want)
		}
	}
}

func TestAFullZoneCanConfirmDataThatANodeHas(t *testing.T) {
	w := newTeam(t, nil)
	w.fits(store.Put(storetest.Mount(storetest.Service("db", "team"), "data"), 0))
	w.limit(limits{"stored": 0})
	node, d := w.node("t1"), api.Clone(w.node("w1").Description)
	d.Volumes = []*api.ClaimedVolume{{Name: "data"}}
	w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: node.Id, Description: d}}})
	w.exceeds("stored=0B", store.Put(w.newVolume("t1", "new"), 0))
	claimed := &api.Volume{Id: store.VolumeID(node.Id, "data"), NodeId: node.Id, Name: "data", ServiceName: "db", Slot: 1}
	wantOutcome(t, "confirming the volume", w.admin(store.Put(claimed, 0)), "", "")
}
