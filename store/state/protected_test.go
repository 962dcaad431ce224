package state_test

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
	"warden/taskspec"
)

// changeZone returns the operation that applies a request to a zone.
func (w *world) changeZone(name string, r *api.UpdateZoneRequest) *api.Operation {
	w.t.Helper()
	return put(w.s.View().Zone(name), func(z *api.Zone) {
		var errPolicy, errOwned error
		z.TaskPolicy, errPolicy = z.TaskPolicy.Changed(r)
		if z.Owned, errOwned = z.Owned.Changed(r.OwnedRemove, r.OwnedAdd); errPolicy != nil || errOwned != nil {
			w.t.Fatal(errPolicy, errOwned)
		}
	})
}

func (w *world) protect(name string) *api.Operation {
	allowance := &api.ProtectedService{Name: name, BindMounts: []string{"/var/log"}, HostNetwork: true}
	return w.changeZone("default", &api.UpdateZoneRequest{Protect: allowance})
}

func readsLogs(s *api.Service) *api.Service {
	s.Spec.Task.Mounts = append(s.Spec.Task.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/var/log", Target: "/logs"})
	return s
}

// newPlatform returns an estate whose zone default protects the service agent, and the unused name
// planned. The agent has a task that has ended.
func newPlatform(t *testing.T) (estate, *api.Task) {
	e := newEstate(t)
	e.ok(e.protect("agent"))
	e.ok(e.protect("planned"))
	agent := readsLogs(storetest.Mount(storetest.Service("agent", "default", follows(e.secret("spare"))), "pos-{{.Task.Slot}}"))
	agent.Spec.Task.Image = "logs.test/agent"
	e.ok(store.Put(agent, 0))
	e.ok(storetest.Advance(e.service("agent"), api.UpdateState_UPDATE_COMPLETED))
	e.ok(put(e.service("agent"), func(s *api.Service) { s.Spec.Task.Force++ }), store.Put(e.newVolume("w1", "pos-1"), 0))
	task := storetest.Task(e.service("agent"), 1)
	task.Spec, task.Status.State = api.Resolve(task.Spec, func(string) uint64 { return 1 }), api.TaskState_TASK_FAILED
	e.ok(store.Put(task, 0))
	return e, e.s.View().Task(task.Id)
}

func TestWaysAroundAProtectedService(t *testing.T) {
	base, task := newPlatform(t)
	agent, spare := base.service("agent"), base.secret("spare")
	volume := base.s.View().Object(api.Kind_KIND_VOLUME, state.VolumeID(base.worker.Id, "pos-1")).GetVolume()
	create := func(r state.Record) ops { return ops{store.Put(r, 0)} }
	mounts := func(source string) ops { return create(storetest.Mount(storetest.Service("pos", "default"), source)) }
	login := storetest.Secret(taskspec.LoginName("logs.test"), "default")
	login.Login = &api.RegistryLogin{Registry: "logs.test", User: "team"}
	hold := &api.HoldVolume{Step: api.HoldVolume_TAKE, NodeId: volume.NodeId, Name: volume.Name, Hold: &api.VolumeHold{Id: warden.NewID()}}
	const protects, uses, shares = "which zone default protects", "which the protected service agent uses", "could share volume pos-"
	for name, way := range map[string]way{
		"remove it":             {ops{remove(agent)}, protects},
		"scale it":              {ops{put(agent, func(s *api.Service) { s.Spec.Replicas = 0 })}, protects},
		"roll it back":          {ops{rollBackOf(agent)}, protects},
		"rebalance it":          {ops{rebalanceOf(agent)}, protects},
		"remove its task":       {ops{remove(task)}, protects},
		"rename to it":          {ops{put(base.service("own"), func(s *api.Service) { s.Spec.Name = "planned" })}, protects},
		"create it first":       {create(storetest.Service("planned", "default")), protects},
		"block it by case":      {create(storetest.Service("Planned", "default")), protects},
		"use its allowance":     {create(readsLogs(storetest.Service("mine", "default"))), "does not allow tasks to mount /var/log"},
		"rotate its secret":     {nextVersion(spare), uses},
		"remove its secret":     {ops{remove(spare)}, uses},
		"replace its login":     {ops{store.Put(login, 0), store.Put(storetest.SecretVersion(login, 1), 0)}, uses},
		"remove its volume":     {ops{put(volume, func(v *api.Volume) { v.Removing = true })}, uses},
		"copy its volume":       {ops{{Of: &api.Operation_HoldVolume{HoldVolume: hold}}}, uses},
		"prepare its volume":    {create(base.newVolume("w1", "pos-2")), uses},
		"mount its volume":      {mounts("pos-7"), shares},
		"mount it by pattern":   {mounts("{{.Service.Name}}-{{.Task.Slot}}"), shares},
		"mount another volume":  {mounts("post-{{.Task.Slot}}"), ""},
		"rotate another secret": {nextVersion(base.secret("own")), ""},
		"drain its node":        {ops{put(base.node("w1"), func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })}, ""},
	} {
		code := warden.CodeDenied
		switch {
		case way.text == "":
			code = ""
		case way.text == shares:
			code = warden.CodeInUse
		case name == "use its allowance":
			code = warden.CodeWrongZone
		}
		e := base.fork(t)
		wantOutcome(t, name, e.alice.commit(way.ops...), code, way.text)
		if way.text == shares {
			e.wantRefused("protection")
		}
	}
	if err := base.s.View().AuthoriseExec(base.alice.actor(), task); warden.CodeOf(err) != warden.CodeDenied {
		t.Errorf("AuthoriseExec(a protected task) = %v, want a denial", err)
	}
	wantOutcome(t, "taking its name in another zone", base.login("bob", grantOf("deployer", "pci")).commit(
		store.Put(storetest.Service("planned", "pci"), 0)), warden.CodeWrongZone, "belongs to another zone")
	wantOutcome(t, "an admin's update", base.login("boss", grantOf("admin")).commit(
		put(agent, func(s *api.Service) { s.Spec.Task.Force++ })), "", "")
}

// The protected service no longer uses the secret, but its task still does. The task of another
// service is checked first. Both tasks point to the same spec.
func TestSharedSpecDoesNotHideAProtectedTask(t *testing.T) {
	e := newEstate(t)
	e.ok(e.protect("agent"))
	live := follows(e.secret("spare"))
	live.OnChange = api.OnChange_ON_CHANGE_NONE
	ids := slices.Sorted(slices.Values([]string{warden.NewID(), warden.NewID()}))
	for i, name := range []string{"twin", "agent"} {
		e.ok(store.Put(storetest.Service(name, "default", live), 0))
		task := storetest.Task(e.service(name), 1)
		task.Id, task.Spec = ids[i], api.Resolve(task.Spec, func(string) uint64 { return 1 })
		e.ok(store.Put(task, 0))
	}
	e.ok(put(e.service("agent"), func(s *api.Service) { s.Spec.Task.Secrets = nil }))
	e.s.View().Task(ids[1]).Spec = e.s.View().Task(ids[0]).Spec
	wantOutcome(t, "a rotation", e.alice.commit(nextVersion(e.secret("spare"))...), warden.CodeDenied, "which zone default protects")
}

// An allowance must never reach a spec, a volume or a made secret that the team controls.
func TestOnlyAnAdminsServiceCanBeProtected(t *testing.T) {
	e := newEstate(t)
	wantOutcome(t, "protecting an admin's service", e.fork(t).apply(e.protect("own")), "", "")
	wantOutcome(t, "an update", e.alice.commit(put(e.service("own"), func(s *api.Service) { s.Spec.Task.Force++ })), "", "")
	e.ok(put(e.service("own"), func(s *api.Service) { s.DeployerWrote = false }))
	wantOutcome(t, "protecting it after a deployer's update", e.apply(e.protect("own")), warden.CodeInUse, "a deployer may have written it")

	e.ok(e.protect("agent"))
	maker := storetest.Service("maker", "default")
	maker.Spec.Mode, maker.Spec.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_ON_FAILURE
	maker.Spec.Task.Makes = &api.Making{Secrets: []string{"spare"}}
	e.ok(store.Put(maker, 0))
	wantOutcome(t, "the agent with a made secret", e.apply(store.Put(storetest.Service("agent", "default", follows(e.secret("spare"))), 0)),
		warden.CodeInUse, "an unprotected job makes")
	early := storetest.Mount(storetest.Service("early", "default"), "pos")
	wantOutcome(t, "mounting an unused name", e.alice.commit(store.Put(early, 0)), "", "")
	agent := store.Put(storetest.Mount(storetest.Service("agent", "default"), "pos"), 0)
	wantOutcome(t, "the agent beside that service", e.apply(agent), warden.CodeInUse, "could share volume pos")
	e.ok(store.Put(storetest.Task(e.service("early"), 1), 0), put(e.service("early"), func(s *api.Service) { s.Spec.Task.Mounts = nil }))
	wantOutcome(t, "the agent beside that service's old task", e.apply(agent), warden.CodeInUse, "could share volume pos")
	e.ok(put(e.service("early"), func(s *api.Service) { s.Spec.Task.Zone = "pci" }))
	wantOutcome(t, "the agent beside a task that was left behind", e.apply(agent), warden.CodeInUse, "could share volume pos")

	wantOutcome(t, "a rotation", e.alice.commit(nextVersion(e.secret("spare"))...), "", "")
	wantOutcome(t, "the agent with that secret", e.apply(store.Put(storetest.Service("agent", "default", follows(e.secret("spare"))), 0)),
		warden.CodeInUse, "cannot use secret spare")
	aliased := storetest.Attach(storetest.Service("mine", "default"), e.s.View().NetworkByName("own"))
	aliased.Spec.Task.Network.Networks[0].Aliases = []string{"Agent"}
	wantOutcome(t, "its name as an alias", e.alice.commit(store.Put(aliased, 0)), warden.CodeWrongZone, "the name Agent")
	apart := storetest.Attach(storetest.Service("theirs", "pci"), e.s.View().NetworkByName("pci"))
	apart.Spec.Task.Network.Networks[0].Aliases = []string{"agent"}
	wantOutcome(t, "the alias in another zone's network", e.login("bob", grantOf("deployer", "pci")).commit(store.Put(apart, 0)), "", "")
	e.ok(store.Put(storetest.Attach(storetest.Service("agent", "default"), e.s.View().NetworkByName("own")), 0))
	wantOutcome(t, "removing its network", e.alice.commit(remove(e.s.View().NetworkByName("own"))), warden.CodeDenied, "protected service agent")
}

func TestOlderRulesIgnoreProtectedServicesAndOwners(t *testing.T) {
	w := newWorldOf(t, warden.ProtectedVersion-1)
	w.ok(w.protect("agent"))
	wantOutcome(t, "using the allowance", w.apply(store.Put(readsLogs(storetest.Service("agent", "default")), 0)), warden.CodeWrongZone, "")
	owned := &api.Owned{NamePrefixes: []string{"shop"}}
	wantOutcome(t, "owning a prefix", w.apply(w.changeZone("pci", &api.UpdateZoneRequest{OwnedAdd: owned})), warden.CodeInvalid, "")
	w.ok(store.Put(&api.Zone{Id: warden.NewID(), Name: "shop", Owned: owned}, 0), store.Put(storetest.Service("shop", "default"), 0))
}
