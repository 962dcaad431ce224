package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/guard"
	"warden/store"
	"warden/store/storetest"
)

// pushes runs "zone push" as a script does, and checks its exit code and its standard output.
func (k *desk) pushes(want string) {
	k.t.Helper()
	var stdout, stderr strings.Builder
	code := run(k.t.Context(), strings.Fields("zone push pci"), strings.NewReader(""), &stdout, &stderr)
	if code != 0 || stdout.String() != want || strings.Contains(stderr.String(), "warning") {
		k.t.Errorf("zone push = exit %d and %q, want exit 0, %q and no warning:\n%s", code, &stdout, want, &stderr)
	}
}

// interrupted runs a command that signs one entry and then fails at the given call.
func (k *desk) interrupted(call, command string) {
	k.t.Helper()
	k.fails.Store(call)
	k.try(false, 1, command, "")
	k.fails.Store("")
}

// addNode gives zone pci a node, so that the cluster does not count as new.
func (k *desk) addNode() {
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Zone = "pci"
	storetest.Propose(k.t, k.store, store.Put(token, 0))
	storetest.Propose(k.t, k.store, storetest.Join(storetest.Node("w1", token))...)
}

func TestSignedPushFinishesAnInterruptedChange(t *testing.T) {
	k := newDesk(t)
	k.addNode()
	k.interrupted("PushCharter", "secret create --zone pci db value")
	k.pushes("stored version 1 of secret db\n")
	k.interrupted("PushCharter", "service create --detach --zone pci --name migrate --mode replicated-job --secret db host true")
	k.pushes("created service migrate\n")
	k.interrupted("PushCharter", "service update --detach --env-add A=1 migrate")
	k.pushes("updated service migrate\n")
	k.interrupted("PushCharter", "secret rotate db --generate")
	k.pushes("stored version 2 of secret db\n")
	k.pushes("")
	if got := k.store.View().ServiceByName("migrate").GetSpec().GetReplicas(); got != 1 {
		t.Errorf("the replicas of the job = %d, want 1", got)
	}
}

// The tasks of an earlier release are no sign that the same release has been rolled back since.
func TestSignedPushReturnsToAnEarlierRelease(t *testing.T) {
	for _, c := range []struct{ name, between, fails, flags string }{
		{"the managers lack the entry", "2 3 4", "PushCharter", "--replicas 2"},
		{"the earlier order is not listed", "2 3 4", "UpdateService", ""},
		{"the earlier order is not listed and has other replicas", "2 3 4", "UpdateService", "--replicas 2"},
		{"the earlier order is not listed and has another policy", "2 3 4", "UpdateService", "--update-delay 3s"},
		{"the earlier order has another restart delay", "2", "UpdateService", "--restart-delay 3s"},
		{"the earlier order has other replicas", "2", "UpdateService", "--replicas 2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := newDesk(t)
			k.addNode()
			k.signs("service create --detach --zone pci --name web --env RELEASE=1 host true", "")
			storetest.Propose(t, k.store, store.Put(storetest.Task(k.store.View().ServiceByName("web"), 1), 0))
			for release := range strings.FieldsSeq(c.between) {
				k.signs("service update --detach web --env-add RELEASE="+release, "")
				// An order stays listed while it has a task.
				if release == "2" && c.between != "2" {
					k.falsify(func(o *api.Object) {
						if task := o.GetTask(); task != nil {
							task.DesiredState, task.Status.State = api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_SHUTDOWN
						}
					})
				}
			}
			k.interrupted(c.fails, "service update --detach web --env-add RELEASE=1 "+c.flags)
			k.pushes("updated service web\n")
		})
	}
}

// addTask stores a task with the current spec of the service.
func (k *desk) addTask(service string) {
	s := k.store.View().ServiceByName(service)
	storetest.Propose(k.t, k.store, store.Put(storetest.Task(s, s.SpecVersion), 0))
}

// releases creates service web with release 1, which works, and starts the update to release 2.
func (k *desk) releases() {
	k.addNode()
	k.signs("service create --detach --zone pci --name web --env RELEASE=1 host true", "")
	k.addTask("web")
	k.signs("service update --detach --update-failure-action rollback --env-add RELEASE=2 web", "")
	k.addTask("web")
}

// rollBack does what the leader does when an update of web fails.
func (k *desk) rollBack() {
	s := k.store.View().ServiceByName("web")
	back := &api.RollBack{ServiceId: s.Id, Expect: s.Meta.Version}
	storetest.Propose(k.t, k.store, &api.Operation{Of: &api.Operation_RollBack{RollBack: back}})
}

// signsAt signs an entry on a machine whose clock is wrong by the offset, and does not upload it.
func (k *desk) signsAt(offset time.Duration, change func(*guard.Draft)) {
	z := k.zone()
	draft := z.Charter().Draft()
	change(draft)
	p, err := draft.Propose(time.Now().Add(offset))
	k.check(err)
	k.check(guard.Sign(p.Entry, k.signer))
	k.check(z.Store(k.t.Context(), p))
}

// uploadsRelease signs and uploads a release of web with signsAt, and does not update the service.
func (k *desk) uploadsRelease(offset time.Duration, release string) {
	k.signsAt(offset, func(d *guard.Draft) {
		spec := api.Clone(k.orders("web")[0].Spec)
		spec.Task.Env = []string{"RELEASE=" + release}
		_, err := d.AddOrder(spec)
		k.check(err)
	})
	k.upload()
}

func TestSignedPushTellsARollbackFromAnInterruptedUpdate(t *testing.T) {
	const keeps, finishes = "the newest order was rolled back", "updated service web"
	for name, c := range map[string]struct {
		story func(*desk)
		want  string
	}{
		"a rollback": {(*desk).rollBack, keeps},
		"a rollback whose status is gone, signed by a fast clock": {func(k *desk) {
			k.rollBack()
			k.uploadsRelease(time.Hour, "3")
			k.pushes("updated service web\n")
			k.uploadsRelease(time.Hour, "2")
			k.pushes("updated service web\n")
			k.addTask("web")
			k.rollBack()
			k.falsify(func(o *api.Object) { // as after a rotation
				if s := o.GetService(); s != nil {
					s.UpdateStatus.State = api.UpdateState_UPDATE_UPDATING
				}
			})
		}, keeps},
		"a rollback without tasks, and a new chain": {func(k *desk) {
			k.rollBack()
			k.output("zone guard --replace pci")
			k.falsify(func(o *api.Object) {
				if task := o.GetTask(); task != nil {
					task.Spec, task.SpecVersion = nil, 0
				}
			})
		}, keeps},
		"a rollback whose status and tasks are gone": {func(k *desk) {
			k.rollBack()
			k.falsify(func(o *api.Object) {
				if s := o.GetService(); s != nil {
					s.UpdateStatus.State = api.UpdateState_UPDATE_UPDATING
				} else if task := o.GetTask(); task != nil {
					task.Spec, task.SpecVersion = nil, 0
				}
			})
		}, "may have forgotten a rollback of that order"},
		"an update after a rollback, signed by a slow clock": {func(k *desk) {
			k.rollBack()
			k.uploadsRelease(-time.Hour, "3")
		}, finishes},
		"an update, and then the rollback of the release before": {func(k *desk) {
			k.uploadsRelease(0, "3")
			k.rollBack()
		}, finishes},
		"a return to a release whose tasks still restart": {func(k *desk) {
			k.uploadsRelease(0, "1")
			s := api.Clone(k.store.View().ServiceByName("web"))
			s.Spec, s.SpecVersion = s.Previous.Spec, s.Previous.SpecVersion
			storetest.Propose(k.t, k.store, store.Put(storetest.Task(s, 9), 0))
		}, finishes},
	} {
		t.Run(name, func(t *testing.T) {
			k := newDesk(t)
			k.releases()
			c.story(k)
			k.passes("zone push pci", c.want)
		})
	}
}

func TestSignedPushNamesWhatANewClusterCannotKnow(t *testing.T) {
	k := newDesk(t)
	for _, flags := range []string{"--name web", "--name batch", "--name setup --mode global-job"} {
		k.signs("service create --detach --zone pci "+flags+" host true", "")
	}
	k.signs("service update --detach --env-add A=1 web", "")
	k.serve(filepath.Join(t.TempDir(), "s"))
	for _, want := range []string{
		"global job setup runs on each node, even if it has run already",
		"start even if they were scaled to 0: web.",
		"even if it was rolled back automatically: web.",
		"--order HASH SERVICE` after the push and before a node joins",
	} {
		k.passes("zone push --dry-run --scale batch=0 pci", want)
	}
}

// changeCluster changes the cluster's record.
func (k *desk) changeCluster(change func(*api.Cluster)) {
	c := api.Clone(k.store.View().Cluster())
	change(c)
	storetest.Propose(k.t, k.store, store.Put(c, c.Meta.Version))
}

// hold holds the cluster, as a restore does.
func (k *desk) hold() { k.changeCluster(func(c *api.Cluster) { c.Restore = &api.Restore{Held: true} }) }

// runs makes node w1 say that it has the folder's newest entry, and runs the orders.
func (k *desk) runs(orders ...*guard.Order) {
	charter := k.zone().Charter()
	report := &api.GuardReport{Length: charter.Length(), Pin: charter.Pin().Bytes()}
	k.attest.Store(new(func(r *api.AttestRequest) (*api.SignedStatement, error) {
		s := &api.NodeStatement{Nonce: r.Nonce, Zone: "pci", Hostname: "w1", Report: report}
		for _, o := range orders {
			s.Tasks = append(s.Tasks, &api.StatedTask{Order: o.Line()})
		}
		return k.keys.Attest(s)
	}))
}

func TestSignedPushKeepsARollbackAfterTheResume(t *testing.T) {
	k := newDesk(t)
	k.addNode()
	k.signs("service create --detach --zone pci --name rel host true", "")
	k.signs("service create --detach --zone pci --name web host true", "")
	// The backup lacks the release.
	k.interrupted("PushCharter", "service update --detach --env-add RELEASE=bad rel")
	good, web := k.orders("rel")[1], k.orders("web")[0]
	k.hold()
	k.runs(good, web)
	k.passes("zone push pci", "rel stays at the older order")
	k.passes("swarm resume", "")
	k.passes("zone push pci", "rel stays at the older order")
	if env := k.store.View().ServiceByName("rel").Spec.Task.Env; len(env) > 0 {
		t.Errorf("the variables of rel after two pushes = %q, want none", env)
	}
	k.refuses("zone verify pci", "`wardenctl service rollback --order HASH SERVICE`")
	k.signs("service rollback --detach rel --order "+good.Hash.Short(), "")
	k.runs(good, web)
	k.passes("zone verify pci", "")

	k.interrupted("UpdateService", "service update --detach --env-add A=1 web")
	k.changeCluster(func(c *api.Cluster) { c.DekGeneration++ })
	k.pushes("updated service web\n")
	k.uploadsRelease(-time.Hour, "2")
	k.pushes("updated service web\n")
}

func TestSignedAgreementToARollbackKeepsARotation(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db --generate", "")
	k.signs("service create --detach --zone pci --name rel --secret db host true", "")
	k.interrupted("UpdateService", "service update --detach --env-add RELEASE=bad rel")
	good := k.orders("rel")[1]
	k.falsify(func(o *api.Object) { // as after a rotation of db
		if s := o.GetService(); s != nil {
			s.Previous = &api.PreviousSpec{Spec: s.Spec}
		}
	})
	k.fails.Store("RollBackService")
	k.signs("service rollback --detach rel --order "+good.Hash.Short(), "")
}

func TestSignedPushNamesWhatTheResumeStarts(t *testing.T) {
	k := newDesk(t)
	k.addNode()
	for _, name := range []string{"batch", "web"} {
		k.signs("service create --detach --zone pci --name "+name+" host true", "")
	}
	k.hold()
	k.runs()
	k.passes("zone push --dry-run pci", "`--scale web=0`")
	k.runs(k.orders("web")[0])
	k.passes("zone push --dry-run pci", "`--scale batch=0`")
	k.passes("zone push --scale batch=0 pci", "scaled service batch to 0")
	k.pushes("")
}
