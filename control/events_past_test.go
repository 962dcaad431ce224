package control_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// past returns the events after the raft index that the actor gets, up to now.
func past(t *testing.T, w *world, actor *api.Actor, index uint64) (events []*api.Event) {
	t.Helper()
	err := w.As(actor).Events(&api.EventsRequest{SinceIndex: index, UntilNs: time.Now().UnixNano()},
		&stream[api.Event]{ctx: t.Context(), send: func(e *api.Event) error { events = append(events, e); return nil }})
	if err != nil {
		t.Fatal(err)
	}
	return events
}

func TestPastEventsEqualLiveOnes(t *testing.T) {
	n := worker("w1")
	w := newWorld(t, n)
	next, _, _ := watch(t, w)
	for _, c := range []struct {
		method  string
		request proto.Message
		events  int
	}{
		{"CreateZone", &api.CreateZoneRequest{Name: "dmz"}, 1},
		{"CreateSecret", &api.CreateSecretRequest{Name: "db", Data: []byte("x")}, 2},
		{"CreateService", &api.CreateServiceRequest{Spec: storetest.Service("web", "pci").Spec}, 1},
		{"CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER}, 1},
		{"UpdateNode", &api.UpdateNodeRequest{Reference: "w1", Availability: api.Availability_AVAILABILITY_PAUSE}, 1},
		{"UpdateNode", &api.UpdateNodeRequest{Reference: "w1", Zone: "dmz"}, 1},
		{"RemoveSecret", &api.ReferenceRequest{Reference: "db"}, 3},
	} {
		index := w.store.View().Index()
		do[proto.Message](t, w.Server, c.method, c.request)
		got := past(t, w, root, index)
		if len(got) != c.events {
			t.Fatalf("past events of %s = %v, want %d", c.method, got, c.events)
		}
		for _, e := range got {
			live := next()
			if live.Name == "" { // A live event cannot name the secret of a removed version.
				live.Name = e.Name
			}
			if !proto.Equal(e, live) {
				t.Errorf("past event of %s = %v, want %v", c.method, e, live)
			}
		}
	}
}

// Each event that is sent causes another change, so changes fall on both sides of the seam.
func TestPastEventsJoinLiveOnes(t *testing.T) {
	w := newWorld(t)
	index, made := w.store.View().Index(), 0
	create := func() {
		do[*api.ChangeReply](t, w.Server, "CreateZone", &api.CreateZoneRequest{Name: fmt.Sprint("z", made)})
		made++
	}
	create()
	create()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var got []string
	err := w.As(root).Events(&api.EventsRequest{SinceIndex: index}, &stream[api.Event]{ctx: ctx, send: func(e *api.Event) error {
		if got = append(got, e.Name); made < 6 {
			create()
		} else if e.Name == "z5" {
			cancel()
		}
		return nil
	}})
	if want := []string{"z0", "z1", "z2", "z3", "z4", "z5"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("Events = %q, %v, want %q", got, err, want)
	}
}

func TestPastEventsKeepToZones(t *testing.T) {
	key := &api.OperatorKey{Id: "key000000001", Hash: storetest.Hash(), ExpiresNs: time.Now().Add(time.Hour).UnixNano()}
	o := &api.Operator{Id: warden.NewID(), Name: "alice", Grants: typedGrants("viewer:pci"), Keys: []*api.OperatorKey{key}}
	moved := worker("moved")
	w := newWorld(t, o, moved, &api.Volume{Id: store.VolumeID(moved.Id, "left"), Meta: firstVersion(), Name: "left", NodeId: moved.Id, Zone: "pci"})
	index := w.store.View().Index()
	web := storetest.Service("web", "default")
	storetest.Propose(t, w.store, store.Put(web, 0), store.Put(storetest.Service("hidden", "default"), 0))
	for _, zone := range []string{"pci", "default"} {
		now := w.store.View().Service(web.Id)
		spec := api.Clone(now.Spec)
		spec.Task.Zone = zone
		do[proto.Message](t, w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "web", Version: now.Meta.Version, Spec: spec})
	}
	do[proto.Message](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "everywhere", Data: []byte("x")})
	do[proto.Message](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "mine", Zones: []string{"pci"}, Data: []byte("x")})
	do[proto.Message](t, w.Server, "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Zone: "pci"})
	do[proto.Message](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "moved", Compromised: true})
	var got []string
	for _, e := range past(t, w, &api.Actor{Kind: "operator", Name: o.Name, Id: o.Id, KeyId: key.Id, KeyHash: key.Hash}, index) {
		got = append(got, e.Action+" "+e.Name)
	}
	if want := []string{"create web", "remove web", "create mine", "create mine"}; !slices.Equal(got, want) {
		t.Errorf("past events of a viewer = %q, want %q", got, want)
	}
}

func TestDetailedPastEventsHaveTheirChanges(t *testing.T) {
	w := newWorld(t)
	storetest.Propose(t, w.store, store.Put(storetest.Service("web", "default"), 0))
	r := &api.EventsRequest{Detailed: true, SinceIndex: w.store.View().Index()}
	do[proto.Message](t, w.Server, "ScaleService", &api.ScaleServiceRequest{Reference: "web", Replicas: 7})
	r.UntilNs = time.Now().UnixNano()
	var got []string
	err := w.As(root).Events(r, &stream[api.Event]{ctx: t.Context(), send: func(e *api.Event) error {
		for _, c := range e.Changes {
			got = append(got, c.Name+"="+c.After)
		}
		return nil
	}})
	if err != nil || !slices.Contains(got, "replicas=7") {
		t.Errorf("Events(detailed) = %v with the changes %q, want the new number of replicas", err, got)
	}
}
