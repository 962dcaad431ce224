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

// restored makes the manager say that the cluster was restored. Unless the cluster is held, it was
// resumed just now. Node w1 has the folder's newest entry, and runs the orders.
func (k *desk) restored(held bool, runs ...*guard.Order) {
	charter, now := k.zone().Charter(), time.Now().UnixNano()
	k.attest.Store(new(func(r *api.AttestRequest) (*api.SignedStatement, error) {
		s := &api.NodeStatement{Nonce: r.Nonce, Zone: "pci", Hostname: "w1", Report: &api.GuardReport{Length: charter.Length(), Pin: charter.Pin().Bytes()}}
		for _, o := range runs {
			s.Tasks = append(s.Tasks, &api.StatedTask{Order: o.Line()})
		}
		return k.keys.Attest(s)
	}))
	k.falsify(func(o *api.Object) {
		if c := o.GetCluster(); c != nil {
			c.Restore, c.Meta.UpdatedNs = &api.Restore{Held: held}, now
		}
	})
}

func TestSignedPushKeepsARollbackAfterTheResume(t *testing.T) {
	k := newDesk(t)
	k.addNode()
	k.signs("service create --detach --zone pci --name rel host true", "")
	k.signs("service create --detach --zone pci --name web host true", "")
	// The backup lacks the release.
	k.interrupted("PushCharter", "service update --detach --env-add RELEASE=bad rel")
	good, web := k.orders("rel")[1], k.orders("web")[0]
	for _, held := range []bool{true, false} {
		k.restored(held, good, web)
		k.passes("zone push pci", "rel stays at the older order")
	}
	if env := k.store.View().ServiceByName("rel").Spec.Task.Env; len(env) > 0 {
		t.Errorf("the variables of rel after two pushes = %q, want none", env)
	}
	k.refuses("zone verify pci", "`wardenctl service rollback --order HASH SERVICE`")
	k.signs("service rollback --detach rel --order "+good.Hash.Short(), "")
	k.restored(false, good, web)
	k.passes("zone verify pci", "")

	k.interrupted("UpdateService", "service update --detach --env-add A=1 web")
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
	k.restored(true)
	k.passes("zone push --dry-run pci", "`--scale web=0`")
	k.restored(true, k.orders("web")[0])
	k.passes("zone push --dry-run pci", "`--scale batch=0`")
	k.passes("zone push --scale batch=0 pci", "scaled service batch to 0")
	k.pushes("")
}
