package manager

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/store"
	"warden/store/storetest"
)

// A step waits for each node that has a task with an identity, until the node confirms that very
// step or loses the task.
func TestConfirmations(t *testing.T) {
	cluster, service := storetest.WithWorkloadCA(t, storetest.Cluster(warden.NewID())), storetest.Service("db", warden.DefaultZone)
	service.Spec.Task.Identity = &api.TaskIdentity{}
	slow, lost := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
	task := storetest.Placed(storetest.Task(service, 2), lost.Id)
	s := storetest.New(t, store.Wrap(cluster), store.Wrap(slow), store.Wrap(lost), store.Wrap(task), store.Wrap(storetest.Placed(storetest.Task(service, 1), slow.Id)))
	var step confirmations
	confirmed, now := map[string]uint64{}, time.Now()
	expect := func(when string, want time.Duration) {
		t.Helper()
		of := func(id string) uint64 { return confirmed[id] }
		step.update(s.View(), now, of)
		if now = now.Add(time.Second); step.update(s.View(), now, of) != want {
			t.Errorf("%s: the step is not settled for %s; late nodes: %v", when, want, step.late)
		}
	}
	expect("under a new leader", 0)
	confirmed[slow.Id] = cluster.WorkloadCa.Sequence
	expect("with one confirmation", 0)
	storetest.Propose(t, s, storetest.Report(task, api.TaskState_TASK_FAILED))
	expect("without the other node's task", time.Second)
	next := api.Clone(s.View().Cluster())
	next.WorkloadCa.Sequence++
	storetest.Propose(t, s, store.Put(next, next.GetMeta().GetVersion()))
	expect("in the next step", 0)
}

// The store marks the tasks that each change of the CA leaves behind, and a step waits for those
// that ask for a restart.
func TestChangesOfTheCAMarkTasks(t *testing.T) {
	rotate := func(r *api.IdentityRotation) func(*api.Cluster, *store.View) error {
		return func(c *api.Cluster, v *store.View) error { return identity.Rotate(c, r, v.Index(), time.Now()) }
	}
	removal := func(c *api.Cluster, v *store.View) error {
		return identity.Start(c, identity.Due(c.WorkloadCa, v.Tombstones(), time.Now()), v.Tombstones(), v.Index(), time.Now())
	}
	restore := func(c *api.Cluster, v *store.View) error { return identity.Create(c, 0, time.Now()) }
	for name, test := range map[string]struct {
		begin func(*api.Cluster, *store.View) error
		// after each step: whether it waits, and the three marks. The sequence begins at 1.
		want string
	}{
		"ordinary":          {rotate(&api.IdentityRotation{}), "true 2 0 0, true 3 0 0, true 3 3 0"},
		"compromised":       {rotate(&api.IdentityRotation{Compromised: true}), "false 0 0 0, false 0 0 0, true 4 4 4"},
		"slowed":            {rotate(&api.IdentityRotation{Slowed: true}), "true 2 0 0, true 3 0 0, true 4 3 4"},
		"a removed manager": {removal, "true 2 0 0, true 3 0 0, true 4 3 4"},
		"a restore":         {restore, "true 2 2 2"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, service := storetest.WithWorkloadCA(t, storetest.Cluster(warden.NewID())), storetest.Service("db", warden.DefaultZone)
			service.Spec.Task.Identity = &api.TaskIdentity{OnChange: api.OnChange_ON_CHANGE_RESTART}
			node, gone := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
			s := storetest.New(t, store.Wrap(cluster), store.Wrap(node), store.Wrap(storetest.Placed(storetest.Task(service, 1), node.Id)),
				store.Wrap(&api.Tombstone{Id: gone.Id, Meta: &api.Meta{Version: 1, Index: 2}, WasManager: true}))
			storetest.Propose(t, s, store.Put(storetest.Zone("later"), 0))
			var got []string
			for change := test.begin; change != nil; {
				next := api.Clone(s.View().Cluster())
				if err := change(next, s.View()); err != nil {
					t.Fatal(err)
				}
				storetest.Propose(t, s, store.Put(next, next.GetMeta().GetVersion()))
				w := s.View().Cluster().WorkloadCa
				got = append(got, fmt.Sprint(awaitsRestart(s.View(), node.Id), w.OutdatedBefore, w.DistrustedBefore, w.ExposedBefore))
				change = func(c *api.Cluster, _ *store.View) error { identity.Step(c.WorkloadCa, time.Now()); return nil }
				if w.Rotation == nil {
					change = nil
				}
			}
			if got := strings.Join(got, ", "); got != test.want {
				t.Errorf("the steps give %q, want %q", got, test.want)
			}
		})
	}
}

// Older managers did not record that a removed manager knows the key of the CA that is leaving.
func TestUpgradeDuringARotationKeepsTheExposure(t *testing.T) {
	cluster := storetest.WithWorkloadCA(t, storetest.Cluster(warden.NewID()))
	cluster.ApplyVersion = warden.ReloadVersion - 1
	gone := &api.Tombstone{Id: warden.NewID(), Meta: &api.Meta{Version: 1, Index: 2}, WasManager: true}
	removed := []*api.Tombstone{gone}
	if err := identity.Start(cluster, identity.Due(cluster.WorkloadCa, removed, time.Now()), removed, 2, time.Now()); err != nil {
		t.Fatal(err)
	}
	s := storetest.New(t, store.Wrap(cluster), store.Wrap(gone))
	next := api.Clone(s.View().Cluster())
	next.ApplyVersion = warden.ReloadVersion
	storetest.Propose(t, s, store.Put(next, next.GetMeta().GetVersion()))
	if r := s.View().Cluster().WorkloadCa.Rotation; !r.KeyKnown {
		t.Errorf("the rotation after the upgrade = %v, want one whose key is known", r)
	}
}
