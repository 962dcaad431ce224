package clusterkeys

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/keys/sealedkeys"
	"warden/store"
	"warden/store/storetest"
)

// A sealed field that sealedkeys.Fields lacks would be lost at the next rotation of the keyset.
func TestEverySealedFieldIsResealed(t *testing.T) {
	var want, got []string
	var fill func(protoreflect.Message)
	fill = func(m protoreflect.Message) {
		for i := range m.Descriptor().Fields().Len() {
			switch f := m.Descriptor().Fields().Get(i); {
			case strings.HasPrefix(string(f.Name()), "sealed_"):
				want = append(want, string(f.FullName()))
				m.Set(f, protoreflect.ValueOfBytes([]byte(f.FullName())))
			case f.Message() == nil || f.IsMap():
			case f.IsList():
				fill(m.Mutable(f).List().AppendMutable().Message())
			default:
				fill(m.Mutable(f).Message())
			}
		}
	}
	c := &api.Cluster{}
	fill(c.ProtoReflect())
	for _, k := range sealedkeys.Fields(c) {
		got = append(got, string(*k.Sealed))
	}
	slices.Sort(want)
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("sealedkeys.Fields = %q, want %q", got, want)
	}
}

// The workload CA is created when a service needs it. It rotates after a removed manager has left
// raft, and urgently after the theft of a node that had an SVID.
func TestTendWorkloadCA(t *testing.T) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	manager, idle, stolen := storetest.Manager(warden.NewID()), storetest.Node("idle", token), storetest.Node("stolen", token)
	c := newCluster(t, storetest.Manager(warden.NewID()), manager, idle, stolen)
	expect := func(when string, cas int, urgent bool) {
		t.Helper()
		err := c.keys.TendWorkloadCA(t.Context())
		if w := c.store.View().Cluster().WorkloadCa; err != nil || len(w.Bundle()) != cas || w.GetRotation().GetCompromised() != urgent {
			t.Fatalf("%s: %d CAs and the rotation %v (%v), want %d CAs, urgent: %t", when, len(w.Bundle()), w.GetRotation(), err, cas, urgent)
		}
	}
	bury := func(n *api.Node, compromised bool) {
		storetest.Propose(t, c.store, store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, Compromised: compromised}, 0), store.Delete(c.store.View().Node(n.Id)))
	}
	expect("without a service", 0, false)
	service := storetest.Service("db", warden.DefaultZone)
	service.Spec.Task.Identity = &api.TaskIdentity{}
	task := storetest.Placed(storetest.Task(service, 1), stolen.Id)
	unmarked := api.Clone(c.store.View().Node(stolen.Id))
	storetest.Propose(t, c.store, store.Put(service, 0), store.Put(task, 0))
	expect("with a service", 1, false)
	bury(idle, true)
	expect("after the theft of a node without SVIDs", 1, false)

	bury(manager, false)
	expel := c.keys.cfg.Expel
	c.keys.cfg.Expel = func(context.Context) error { return errors.New("no quorum") }
	if err := c.keys.TendWorkloadCA(t.Context()); err == nil || c.store.View().Cluster().WorkloadCa.Rotation != nil {
		t.Fatal("a new key entered the log while the removed manager was a member of raft")
	}
	c.keys.cfg.Expel = expel
	expect("after the removal of a manager", 2, false)
	c.keys.Resume(t.Context())
	must[*identity.Signer](t)(identity.Open(c.store.View().Cluster()))

	// Neither the end of the task nor a write of the node's record hides that the node had an SVID.
	storetest.Propose(t, c.store, storetest.Report(task, api.TaskState_TASK_FAILED), store.Put(unmarked, unmarked.GetMeta().GetVersion()))
	bury(stolen, true)
	expect("after the theft of a node that had an SVID", 2, true)
}

func TestTheFirstAudienceAddsAKeyForTokens(t *testing.T) {
	manager := storetest.Manager(warden.NewID())
	c := newCluster(t, storetest.Manager(warden.NewID()), manager)
	tend := func() *api.WorkloadCA {
		t.Helper()
		if err := c.keys.TendWorkloadCA(t.Context()); err != nil {
			t.Fatal(err)
		}
		return c.store.View().Cluster().WorkloadCa
	}
	service := storetest.Service("db", warden.DefaultZone)
	service.Spec.Task.Identity = &api.TaskIdentity{}
	storetest.Propose(t, c.store, store.Put(service, 0))
	before := tend()
	zone := api.Clone(c.store.View().Zone(warden.DefaultZone))
	zone.TaskPolicy = &api.TaskPolicy{Audiences: []string{"vault"}}
	storetest.Propose(t, c.store, store.Put(zone, zone.Meta.Version))
	after := tend()
	if len(before.TokenKeys()) != 0 || len(after.TokenKeys()) != 1 || !slices.Equal(after.Cert, before.Cert) || tend().Sequence != before.Sequence+1 {
		t.Fatalf("the CA has %d keys for tokens and then %d, want 0 and then 1 beside the same certificate", len(before.TokenKeys()), len(after.TokenKeys()))
	}

	storetest.Propose(t, c.store, store.Put(&api.Tombstone{Id: manager.Id, Hostname: manager.Hostname, Role: manager.Role, Zone: manager.Zone}, 0),
		store.Delete(c.store.View().Node(manager.Id)))
	if got := len(tend().TokenKeys()); got != 2 {
		t.Errorf("after the removal of a manager, the CA has %d keys for tokens, want 2", got)
	}
	c.keys.Resume(t.Context())
	if slices.Equal(tend().SealedTokenKey, after.SealedTokenKey) {
		t.Error("the key for tokens is still sealed with the old keyset")
	}
	must[*identity.Signer](t)(identity.Open(c.store.View().Cluster()))
}
